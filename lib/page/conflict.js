/* What the editor shows and offers when a key has changed since it was read. */

/** Shows what the key is now. Unless the editor has moved on, it offers to merge the changes, or to repeat the user's own.
 * @param {Saving} saving @param {Item | undefined} now @returns {Child[]} */
function conflict({key, value, base, edit}, now) {
    const puts = value !== undefined, refused = `Conflict, not ${puts ? 'written' : 'deleted'}`;
    const why = !now ? 'the key was deleted after you read it'
        : base.version ? `the key has changed since you read it (version ${now.version}, expected ${base.version})`
            : `the key already exists (version ${now.version})`;
    const losesLease = puts && base.item && base.item.lease && !(now && now.lease) && !typedTtl();
    const refusal = el('span', {class: 'bad'}, `${refused}: ${why}. `, losesLease && 'Its lease is gone, so it would never expire. ');
    if (edit !== edits)
        return [refusal];
    const force = button(losesLease ? 'Write without a lease' : puts ? 'Write anyway' : 'Delete anyway', 'force', '', 'danger');
    const theirs = now ? bytesOf(now, 'value') : '';
    actions.force = () => report('outcome', () => changeKey(key, value, readingOf(now, theirs)));
    if (!now)
        return [refusal, force];
    const {both, field} = base.item && puts && theirs !== base.value ? merged(base.value, value, theirs) : {};
    actions.downloadTheirs = () => download(key, theirs);
    actions.merge = () => {
        fillEditor(key, both || '');
        takeKey(key, now, theirs);
        show('outcome', 'The editor has both changes. Write would do this to the present value:', drawDiff(theirs, both));
        $('write').focus();
    };
    /** @param {string} title @param {string} before @param {string | undefined} after */
    const change = (title, before, after) => el('div', {}, el('h3', {}, title), (textOf(before) === undefined ? previewDiff : drawDiff)(before, after));
    return [refusal, editor.opened && editor.pasted && puts && 'Pasted text may be an older copy. ',
        base.item && puts && (both !== undefined ? 'The changes concern different fields.'
            : el('span', {}, 'The changes cannot be merged', field && [', because both concern the field ', literal(field)], '.')),
        el('div', {class: 'row'}, both !== undefined && button('Merge', 'merge', '', 'primary'), force,
            button('Download their value', 'downloadTheirs', ''),
            link('Read their value', 'history', {key, version: String(now.version), whole: '1'}, AS_BUTTON)),
        el('div', {class: 'changes'}, base.item && change('Their change', base.value, theirs),
            base.item && puts ? change('Your change', base.value, value) : change('Your change of the present value', theirs, value))];
}
