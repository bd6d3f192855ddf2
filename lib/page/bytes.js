/*
 * Conversions between bytes and text. The scripts hold keys and values as byte strings, which have one character for
 * each byte. These compare and sort as the node's keys do, but must pass through `escaped` before they are shown.
 */

const VALUE_SHOWN = 200; // A list shows this many bytes of a value.
const INVISIBLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u; // These include the characters that change the direction of writing.
const NEEDS_ESCAPE = new RegExp(`\\\\(?=x)|${INVISIBLE.source}`, 'gu');
const OUTER_SPACES = /^\p{Zs}+|(?<!\p{Zs})\p{Zs}+$/gu;

/** @param {string} text */
const isAscii = text => !/[\u0080-\uffff]/.test(text);

/** @param {string} text @returns {string} bytes */
const utf8 = text => isAscii(text) ? text : fromArray(new TextEncoder().encode(text));

/** @param {Uint8Array} array @returns {string} bytes */
const fromArray = array => Array.from(array, byte => String.fromCharCode(byte)).join('');

/** @param {string} bytes */
const asArray = bytes => new Uint8Array(bytes.length).map((_, i) => bytes.charCodeAt(i));

/** Returns nothing if the bytes are not UTF-8.
 * @param {string} bytes @param {boolean} cut true if the last character may be incomplete */
function textOf(bytes, cut = false) {
    try {
        return isAscii(bytes) ? bytes
            : new TextDecoder('utf-8', {fatal: true, ignoreBOM: true}).decode(asArray(bytes), {stream: cut});
    } catch {
        return undefined;
    }
}

/** Returns a field of a response, which is text or has a twin in base64.
 * @param {Record<string, any>} object @param {string} name @returns {string} */
const bytesOf = (object, name) => object[`${name}_base64`] ? atob(object[`${name}_base64`]) : utf8(object[name] || '');

/** Returns a field for a request.
 * @param {string} name @param {string} bytes */
const asField = (name, bytes) => ({[`${name}_base64`]: btoa(bytes)});

/** @param {string} bytes @param {string} prefix */
const hex = (bytes, prefix) =>
    Array.from(bytes, c => prefix + c.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')).join('');

/** @param {string} _ @param {string} digits */
const unhex = (_, digits) => String.fromCharCode(parseInt(digits, 16));

/** Percent-encodes bytes for a query. Common characters stay as they are, so that long keys fit.
 * @param {string} bytes */
const inQuery = bytes => bytes.replace(/[^\w./-]/g, c => hex(c, '%'));

/** @param {string} text */
const fromQuery = text => utf8(text).replace(/%([0-9a-f]{2})/gi, unhex);

/** Returns text in which every byte is visible. \xNN replaces invisible characters, bytes that are not UTF-8,
 * and a backslash before an x. Other backslashes stay, because JSON has many.
 * @param {string} bytes */
function escapedText(bytes, bytesMax = Infinity) {
    const cut = bytes.length > bytesMax, head = bytes.slice(0, bytesMax), text = textOf(head, cut);
    const shown = text === undefined ? head.replace(/\\(?=x)|[^ -~]/g, c => hex(c, '\\x'))
        : text.replace(NEEDS_ESCAPE, c => hex(utf8(c), '\\x'));
    return cut ? `${shown}…` : shown;
}

/** The same for a whole name or value, in which the spaces at both ends are replaced too.
 * @param {string} bytes */
const escaped = (bytes, bytesMax = Infinity) => escapedText(bytes, bytesMax).replace(OUTER_SPACES, run => hex(utf8(run), '\\x'));

/** The same for a line of a text, whose tabs and spaces stay.
 * @param {string} bytes */
const escapedLine = bytes => escapedText(bytes).replace(/\\x09/g, '\t');

/** The x must be in lower case, because `escaped` leaves a backslash before an X alone.
 * @param {string} text */
const unescaped = text => utf8(text).replace(/\\x([0-9a-fA-F]{2})/g, unhex);

/** Shows bytes within a sentence.
 * @param {string} bytes */
const literal = bytes => el('bdi', {class: 'literal'}, escaped(bytes));

/** @param {string} shown with escapes */
const onOneLine = shown => shown.replace(/(\\x0D)?\\x0A( |\\x09)*/g, '↵');

/** Shows the beginning of a value on one line.
 * @param {Bytes} item */
const preview = item => onOneLine(escaped(bytesOf(item, 'value'), VALUE_SHOWN));

/** Returns everything up to the last slash.
 * @param {string} key */
const folderOf = key => key.slice(0, key.lastIndexOf('/') + 1);

/** @param {string} prefix */
const parentOf = prefix => folderOf(prefix.slice(0, -1));
