/* Saves the keys of a folder as a file in the format of raftkv-ctl dump. */

const EXPORT_CHARACTERS = 256 << 20; // The file is assembled in memory.

/** @param {string} prefix @returns {Child[]} */
function exportTooLarge(prefix) {
    const refusal = el('span', {class: 'bad'}, 'Nothing was exported: this is too much for the console.');
    return [refusal, ' Choose a longer prefix', prefix.includes('\0') ? '.'
        : el('span', {}, ', or run this command:', ctlCommand(`dump -- ${shellWord(prefix)}`))];
}

/** @param {string} prefix @returns {Promise<Child[]>} */
async function exportFolder(prefix, charactersMax = EXPORT_CHARACTERS) {
    const queries = readableQueries(prefix), parts = [], place = prefix ? [' below ', literal(prefix)] : [];
    let keys = 0, leased = 0, characters = 0;
    for await (const {items} of scanPages(queries, 'limit=10000')) {
        const lines = items.map(item => `${JSON.stringify(item)}\n`).join('');
        characters += lines.length;
        if (characters > charactersMax)
            return exportTooLarge(prefix);
        parts.push(new Blob([lines]));
        keys += items.length;
        leased += items.filter(item => item.lease).length;
    }
    if (keys === 0)
        return [el('span', {class: 'bad'}, 'Nothing was exported: there are no keys', place, '.')];
    saveFile(`${escaped(prefix.replace(/\/$/, '').replace(/\//g, '-'), 100) || 'keys'}.jsonl`, parts);
    return [`Exported ${counted(keys, 'key')}`, ...place, leased > 0 && `, ${leased.toLocaleString('en')} with a lease`, '.',
        !coversAll(may.read, prefix) && ' The file has only the keys that you may read.'];
}

actions.exportFolder = () => report('swept', () => exportFolder(browser.listing.prefix));
