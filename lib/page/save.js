/* Writes or deletes the key in the editor, and tells what has become of that. */

/**
 * @typedef {{ttl?: string, lease?: string}} Leasing
 * @typedef {{key: string, value: string | undefined, base: Reading, leasing: Leasing | undefined, open: string, edit: number}} Saving
 *     a write, or a delete if it has no value; `open` and `edit` are the editor's key and count of edits at its beginning
 */

/** @typedef {{value: string | undefined, terms: string, write: KeyWrite}} Unsettled */

/** The latest write of each key while its outcome is unknown. Repeating the write with the same `terms` asks for that
 * outcome.
 * @type {Map<string, Unsettled>} */
const unsettled = new Map();

/** Returns the header that makes a write depend on a version of its key, or on its absence.
 * @param {number | undefined} version */
const unchangedSince = version => version ? {'If-Match': `"${version}"`} : {'If-None-Match': '*'};

/* The node's limit for a value, in bytes. It is used only to explain a refusal, because the node may have been
 * restarted with another limit since it served the page. */
const VALUE_LIMIT = Number(document.documentElement.dataset.valueLimit);

/** @param {number} bytes */
const excessWords = (bytes, limit = VALUE_LIMIT) => `The value has ${counted(bytes, 'byte')}, and the limit is ${counted(limit, 'byte')}.`;

/** @param {string} verb @param {number} version */
const committed = (verb, version) => `${verb}: a majority has version ${version} on disk.`;

/** Returns the field that gives a write a new lease or the key's present one, if it is to have any.
 * @param {Item | undefined} item that it replaces @returns {Leasing | undefined} */
function chosenLease(item) {
    const typed = typedTtl();
    if (typed && ttlFlaw(typed))
        throw new Error(`Not written. ${ttlFlaw(typed)}`);
    if (typed)
        return {ttl: `${durationOf(typed)}ms`};
    return item && item.lease && $('keep-lease').checked ? {lease: item.lease} : undefined;
}

/** Returns the request for a write or a delete. A lease needs a transaction, because /debug/kv cannot name one. A
 * condition needs the right to read.
 * @param {Saving} saving */
function writeOf({key, value, base, leasing}) {
    const blind = !covers(may.read, key);
    if (value !== undefined && leasing) {
        return new KeyWrite('POST', 'txn', {if: blind ? [] : [conditionOf({key, now: base.item})],
            then: [{op: 'put', ...asField('key', key), ...asField('value', value), ...leasing}]});
    }
    return new KeyWrite(value === undefined ? 'DELETE' : 'PUT', `${keyRoute()}debug/kv?key=${inQuery(key)}`,
        value === undefined ? undefined : asArray(value), blind ? {} : unchangedSince(base.version));
}

/** Returns the item that a write has left. The answer to a repeated transaction may lack its results.
 * @param {Saving} saving @param {any} answer @returns {Promise<Item>} */
async function writtenItem({key, leasing}, {version, timestamp = Date.now(), results = []}) {
    const granted = leasing && leasing.ttl && (results[0] || await fetchKey(key, '&keys_only').catch(() => undefined));
    return {version, timestamp, lease: (granted || leasing || {}).lease};
}

/** Brings the editor, its drafts and the list up to date with a write. The user may have typed on, or opened another key.
 * @param {Saving} saving @param {Item | undefined} item */
function takeWrite({key, value, base, open, edit}, item) {
    const draft = drafts.get(open), overtaken = item && editor.key === key && Number(editor.version) > item.version;
    if (draft && draft.value === value)
        drafts.delete(open);
    else if (draft && open === key)
        draft.known = {key, ...readingOf(item, value || '')};
    if (editor.key === open && edit === edits && typedTtl()) // The next write keeps the new lease.
        resetLeaseChoice();
    if (editor.key === open && value === undefined)
        openAbsent(key);
    else if (editor.key === open && !overtaken)
        takeKey(key, item, value || '');
    showDrafts();
    if (here.view === 'keys')
        listOwnChange(key, item && {...item, ...asField('key', key), ...asField('value', value || '')}, Boolean(base.version));
}

/** Explains why the key was not what a write expected. It is no conflict if the key already is what the user wants, or if
 * it has what they have sent before.
 * @param {Saving} saving @param {Unsettled | undefined} earlier @returns {Promise<Child | Child[]>} */
async function afterRefusal(saving, earlier) {
    const {key, value, leasing = {}} = saving;
    const now = await fetchKey(key).catch(error =>
        Promise.reject(new Error(`Conflict, not ${value === undefined ? 'deleted' : 'written'}. ${error.message}`)));
    const present = now && bytesOf(now, 'value');
    if (present === value && !leasing.ttl && (!now || now.lease === leasing.lease)) {
        takeWrite(saving, now);
        if (!now)
            return 'The key has been deleted already.';
        return earlier && earlier.value === value ? committed('Written', now.version)
            : `The key has this value already, at version ${now.version}.`;
    }
    if (earlier && earlier.value === present && saving.edit === edits)
        return changeKey(key, value, readingOf(now, present || ''));
    return conflict(saving, now);
}

/** Sends a write, or the unsettled one again if that is the same.
 * @param {Saving} saving @returns {Promise<Child | Child[]>} */
async function sendChange(saving) {
    const {key, value, base, leasing} = saving, puts = value !== undefined;
    const earlier = unsettled.get(key), terms = JSON.stringify([base.version, leasing, keyRoute()]);
    const own = earlier && earlier.value === value && earlier.terms === terms ? earlier : {value, terms, write: writeOf(saving)};
    unsettled.set(key, own);
    const answer = await own.write.send().catch(error => error);
    if (answer instanceof Failure && own.write.uncertain && !isConflict(answer))
        throw new Error(`${answer.message} It is safe to press ${puts ? 'Write' : 'Delete'} again.`);
    if (unsettled.get(key) === own)
        unsettled.delete(key);
    if (answer instanceof Failure) {
        const {code, actual} = answer.details, limit = puts && actual === value.length && answer.details.limit || VALUE_LIMIT;
        if (isConflict(answer))
            return afterRefusal(saving, earlier);
        throw code === 'too_large' && puts && value.length > limit ? new Error(`Not written. ${excessWords(value.length, limit)}`) : answer;
    }
    if (answer.deleted === false)
        return 'There is no such key.';
    takeWrite(saving, puts ? await writtenItem(saving, answer) : undefined);
    if (own.write.uncertain) // Others may have written since the attempt that took effect.
        checkOpenKey(false);
    return [committed(puts ? 'Written' : 'Deleted', answer.version), ' ',
        covers(may.read, key) && link('Undo', 'undo', undoOf(key, answer.version, puts))];
}

/** Writes the key, or deletes it if there is no value. The key must still be what `base` says, so that the user never
 * replaces a value unseen.
 * @param {string} key @param {string | undefined} value @param {Reading} base @returns {Promise<Child | Child[]>} */
async function changeKey(key, value, base) {
    const blind = !covers(may.read, key), puts = value !== undefined;
    const saving = {key, value, base, leasing: puts ? chosenLease(base.item) : undefined, open: editor.key, edit: edits};
    if (!covers(may.write, key))
        throw new Error('Your roles do not allow changing this key.');
    if (blind && puts && !confirm('You may not read this key. Replace whatever value and lease it has?'))
        return 'Not written.';
    const typed = puts && valueField.needlessEscape;
    if (typed && !confirm(`Hex escapes are on, so ${typed[0]} is one character. A backslash is written \\x5C. Write it so?`))
        return 'Not written.';
    if (puts || base.version || blind)
        return sendChange(saving);
    const now = await fetchKey(key); // A delete cannot require that the key is absent, so an unseen key is read first.
    return now ? conflict(saving, now) : 'There is no such key.';
}

/** Returns the state of the key that a value was made from. Pasted or uploaded text may be a copy from before any of the changes
 * that the editor has followed.
 * @param {string} key @param {string | undefined} value @returns {Reading} */
function baseOf(key, value) {
    const {opened, pasted} = editor;
    if (key !== editor.key)
        return UNREAD;
    return opened && pasted && value !== undefined && unsaved() ? opened : {...editor};
}

/** Returns false if the value is meant to be JSON but is not, and the user would rather correct it. A value whose
 * beginning is damaged no longer looks like JSON, so the former value counts too.
 * @param {string} former */
function acceptsJsonFlaw(former) {
    const meant = $('language').value === 'json' || (!languageChosen && languageOf('', former) === 'json' && !jsonFlaw(former));
    const flaw = meant && jsonFlaw(valueField.bytes);
    return !flaw || confirm(`The value is not valid JSON: ${escapedText(utf8(flaw))}. Write it anyway?`);
}

/** What the buttons Write and Delete do.
 * @param {string} key @param {string | undefined} value */
async function saveKey(key, value) {
    const base = baseOf(key, value), meansFolder = `The name ${escaped(key)} ends with a slash, like that of a folder.`;
    edits++;
    const agreed = value === undefined ? confirm(`Delete the key ${escaped(key)} ${inCluster()}?`)
        : (!key.endsWith('/') || confirm(`${meansFolder} Write a key of this name?`)) && acceptsJsonFlaw(base.value);
    if (!agreed || (drafts.has(key) && !dropDraft(key)))
        return value === undefined ? 'Not deleted.' : 'Not written.';
    return changeKey(key, value, base);
}
