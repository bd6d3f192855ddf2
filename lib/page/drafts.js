/*
 * Carries the editor's drafts across the loading of the page that follows the end of a login or a change of rights. They wait
 * in the tab's storage, apart from the token, so that drafts that do not fit there cannot affect the login.
 */

const DRAFTS_ITEM = `${API_ROOT} drafts`;

/** @typedef {{user: string | null | undefined, draft: Draft}} StoredDraft `user` is null if there was no authentication */

/** @returns {StoredDraft[]} */
const storedDrafts = () => JSON.parse(sessionStorage.getItem(DRAFTS_ITEM) || '[]');

/** Returns a sentence for the user, unless there is no draft.
 * @param {Caller | undefined} author */
function storeDrafts(author) {
    const user = !session.secured ? null : author && author.user;
    keepDraft(typedKey());
    if (drafts.size === 0)
        return '';
    try {
        const own = [...drafts.values()].map(draft => ({user, draft}));
        sessionStorage.setItem(DRAFTS_ITEM, JSON.stringify([...storedDrafts(), ...own]));
        return 'The text that you have not written is kept for your next login in this tab.';
    } catch {
        return 'The text that you had not written is lost, because the browser has refused to store it.';
    }
}

/* The drafts of another user are discarded unseen. All of them wait while the node cannot tell who the user is. */
function restoreDrafts() {
    const {secured, caller} = session;
    if (secured && !caller)
        return;
    try {
        for (const {user, draft} of storedDrafts())
            if (!caller || user === null || user === caller.user)
                drafts.set(draft.known.key, draft);
        sessionStorage.removeItem(DRAFTS_ITEM);
    } catch {
        // The browser allows no storage, so it has no drafts either.
    }
}
