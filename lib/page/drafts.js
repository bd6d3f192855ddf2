/* Drafts: what was typed but not written when the user opened another key. */

/** @typedef {{known: Editor, key: string, value: string, ttl: string, at: number}} Draft `at` is when it was put aside */

/** The drafts by the key that was open.
 * @type {Map<string, Draft>} */
const drafts = new Map();

/** @param {string} key the name to show with the text */
function keepDraft(key) {
    valueField.endComposing();
    if (unsaved())
        drafts.set(editor.key, {known: {...editor}, key, value: valueField.bytes, ttl: typedTtl(), at: Date.now()});
}

/** Puts what was typed for a key back into the editor, and returns whether there is any.
 * @param {string} key */
function resumeDraft(key) {
    const draft = drafts.get(key);
    if (!draft)
        return false;
    drafts.delete(key);
    setEditor(draft.known);
    resetLeaseChoice(draft.ttl);
    fillEditor(draft.key, draft.value);
    const fate = unsettled.has(draft.key) ? 'Your last write of this key may have taken effect.' : 'It has not been written.';
    show('resumed', 'This is your draft of ', wallTime(draft.at), `. ${fate} `, button('Discard draft', 'discardOpen', ''));
    show('elsewhere');
    checkOpenKey(false);
    return true;
}

/** @param {string} key */
const discardsDraft = key => confirm(`Discard what you have typed for ${escaped(key) || 'the new key'}?`);

/** Returns false if the user would rather keep the draft.
 * @param {string} key */
function dropDraft(key) {
    const dropped = discardsDraft(key) && drafts.delete(key);
    showDrafts();
    return dropped;
}

function showDrafts() {
    $('kept').hidden = drafts.size === 0;
    show('drafts', [...drafts].map(([open, {key, at}]) => itemRow([
        link(open ? literal(open) : ['New key ', literal(key)], 'keys', {prefix: folderOf(open || key), key: open, new: open ? '' : '1'}),
        el('span', {class: 'dim'}, ' put aside at ', wallTime(at))], button('Discard', 'discard', inQuery(open)))));
}

actions.discard = key => dropDraft(fromQuery(key));

actions.discardOpen = () => {
    if (!discardsDraft(editor.key))
        return;
    noteEdit();
    openAfresh(editor.key);
    showEditor();
};

/* ---- the tab's storage ---- */

/* The name under which the tab stores its drafts, so that they outlast the reload that follows the end of a login or a
 * change of rights. They are stored apart from the token, so that drafts that do not fit cannot affect the login. */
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
