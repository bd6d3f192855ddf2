/*
 * A field that shows a value in CodeMirror. It holds text, and its notation turns that back into exactly the bytes that it
 * was given: the lines end in LF or in CRLF, and hex escapes stand for whatever plain text would hide or change.
 */
/// <reference path="/usr/share/nodejs/@types/codemirror/index.d.ts" />
/* global CodeMirror */

const ESCAPED_BYTES_SHOWN = 64 << 10; // A larger value that needs escapes takes seconds to draw, and is shown only on request.
const SNIFFED_BYTES = 2000;

/** @type {Record<string, string>} */
const LANGUAGES = {text: 'text/plain', json: 'application/json', yaml: 'text/x-yaml'};

/** Returns CRLF if all lines end in it, and otherwise LF.
 * @param {string} bytes */
const lineEndOf = bytes => bytes.includes('\r\n') && !/(^|[^\r])\n/.test(bytes) ? '\r\n' : '\n';

/** @param {string} bytes */
function isPlainText(bytes) {
    const text = textOf(bytes);
    return text !== undefined && !INVISIBLE.test(text.replace(lineEndOf(bytes) === '\n' ? /\n|\t/g : /\r\n|\t/g, ''));
}

/** Guesses the language of a value from the key's extension, or from the value's beginning.
 * @param {string} key @param {string} bytes */
function languageOf(key, bytes) {
    const head = bytes.slice(0, SNIFFED_BYTES);
    if (/\.ya?ml$/i.test(key))
        return 'yaml';
    if (/\.json$/i.test(key) || /^\s*(\{|\[[\s[]*([\]{"\d-]|true|false|null))/.test(head))
        return 'json';
    return /^(#.*\r?\n|\r?\n)*(---\s|- |[\w."'/-]+:\s)/.test(head) ? 'yaml' : 'text';
}

/** Repeats the indentation before the cursor. The library would also indent anew what follows it.
 * @param {CodeMirror.Editor} view */
function breakLine(view) {
    const {line, ch} = view.getCursor('from');
    if (!view.isReadOnly())
        view.replaceSelection('\n' + view.getLine(line).slice(0, ch).replace(/[^ \t][^]*/, ''), 'end');
}

/** Gives a style to the spaces and tabs at the end of a line.
 * @param {CodeMirror.StringStream} stream */
function trailingSpaces(stream) {
    const end = stream.string.trimEnd().length, inText = stream.pos < end;
    stream.pos = inText ? end : stream.string.length;
    return inText ? null : 'trailing';
}

/** Makes CodeMirror read text that is typed into a mark. CodeMirror draws a tab or a special character as a mark, and
 * reads only the mark's attribute back. A browser puts the text of a dead key or an input method into the mark before
 * the cursor, so this function adds that text to the attribute.
 * @param {CodeMirror.Editor} view */
function readTextInMarks(view) {
    const input = view.getInputField(), drawn = /** @type {WeakMap<Element, {shown: string, meant: string}>} */ (new WeakMap());
    view.on('renderLine', (_, __, line) => line.querySelectorAll('[cm-text]').forEach(mark =>
        drawn.set(mark, {shown: mark.textContent, meant: mark.getAttribute('cm-text') || ''})));
    input.addEventListener('input', () => input.querySelectorAll('[cm-text]').forEach(mark => {
        const {shown, meant} = drawn.get(mark) || {shown: '', meant: ''};
        if (shown)
            mark.setAttribute('cm-text', mark.textContent.replace(shown, meant));
    }));
}

/** Returns the offset to which edits move a place in a text.
 * @param {Edit[]} changes @param {number} at */
const placeAfter = (changes, at) => changes.filter(({from}) => from < at).reduce((place, {from, to, bytes}) =>
    place + (to <= at ? bytes.length - (to - from) : Math.min(bytes.length - (at - from), 0)), at);

class ValueField {
    /** @param {string} id of the element that the field fills, which has a paragraph for a value that is withheld
     * @param {string} label */
    constructor(id, label) {
        this.host = $(id);
        this.escapes = false;
        this.lineEnd = '\n';
        /** @type {string | undefined} the bytes, unless the text has changed since they were computed */
        this.known = '';
        this.view = CodeMirror(this.host, {
            inputStyle: 'contenteditable', // Phones and screen readers need this style, so all browsers get it.
            screenReaderLabel: label, theme: 'raftkv', lineNumbers: true, lineWrapping: true,
            smartIndent: false, electricChars: false, // These would indent lines that the user has not edited.
            allowDropFileTypes: [], // A dropped file would be read as text, and so could lose bytes.
            extraKeys: {Tab: false, 'Shift-Tab': false, Enter: breakLine}, // The first two move the focus, as everywhere.
            // The library takes a no-break space for a space when it reads the page, unless it has drawn a mark for it.
            specialChars: /[^\t -~\u00a1-\u00ac\u00ae-\u200a\u2010-\u2027\u202f-\u205f\u2070-\ufefe\uff00-\uffff]/,
            ...{matchBrackets: true},
        });
        this.view.addOverlay({token: trailingSpaces});
        readTextInMarks(this.view);
        this.view.on('change', () => { this.known = undefined; });
        const input = this.view.getInputField();
        Object.assign(input, {role: 'textbox', ariaMultiLine: 'true'});
        // Like the other fields of a form, it has its text in the property `value`.
        Object.defineProperty(input, 'value', {get: () => this.view.getValue(), set: text => this.view.setValue(text)});
        new ResizeObserver(() => this.view.refresh()).observe(this.host);
        this.host.querySelectorAll('button').forEach(reveal => { reveal.onclick = () => this.draw(this.bytes, false); });
    }

    get bytes() {
        if (this.known === undefined)
            this.known = (this.escapes ? unescaped : utf8)(this.view.getValue(this.lineEnd));
        return this.known;
    }

    /** CodeMirror's reader of composed text, which takes the text from the page only after a delay. The reader has no
     * public interface. */
    get reader() {
        return /** @type {any} */ (this.view).display.input;
    }

    /** Returns whether the page has typed text that `bytes` still lacks. */
    get composing() {
        return Boolean(this.reader.readDOMTimeout || (this.reader.composing && !this.reader.composing.done));
    }

    /** Takes the composed text from the page at once. */
    endComposing() {
        this.reader.ensurePolled();
        if (this.composing)
            this.reader.updateFromDOM();
    }

    /** Returns the first escape for a printable character. The field shows none, so it was typed, perhaps in a path. */
    get needlessEscape() {
        return this.escapes && /\\x(?!5c|7f)[2-7][\da-f]/i.exec(this.view.getValue());
    }

    /** @param {string} bytes */
    textFor(bytes) {
        return this.escapes ? bytes.split(this.lineEnd).map(escapedLine).join('\n') : textOf(bytes) || '';
    }

    /** @param {string} bytes @param {boolean} withheld */
    draw(bytes, withheld) {
        this.host.classList.toggle('withheld', withheld);
        this.view.swapDoc(new CodeMirror.Doc(withheld ? '' : this.textFor(bytes), this.view.getOption('mode')));
        this.view.setOption('indentWithTabs', bytes.includes('\n\t'));
        this.known = bytes;
    }

    /** Shows another value, with hex escapes if it needs them or if they are asked for.
     * @param {string} bytes @param {string} language */
    fill(bytes, language, escapes = false) {
        const plain = isPlainText(bytes);
        this.escapes = escapes || !plain;
        this.lineEnd = lineEndOf(bytes);
        this.draw(bytes, !plain && bytes.length > ESCAPED_BYTES_SHOWN);
        this.highlight(language);
    }

    /** Keeps the selection at its text, and the field where it is scrolled to, while a function replaces the value.
     * @param {() => void} refill */
    keepingPlace(refill) {
        const {view} = this, before = view.getValue(), {left, top} = view.getScrollInfo();
        const ends = ['anchor', 'head'].map(end => view.indexFromPos(view.getCursor(end)));
        refill();
        const changes = Math.max(...ends) > 0 ? editsOf(before, view.getValue()) : [];
        const [anchor, head] = ends.map(at => view.posFromIndex(placeAfter(changes, at)));
        view.setSelection(anchor, head, {scroll: false});
        view.scrollTo(left, top);
    }

    /** Replaces the value. This is an edit like any other, so Ctrl+Z takes it back.
     * @param {string} bytes that the present notation can show */
    replace(bytes) {
        if (this.host.classList.contains('withheld'))
            this.draw(this.bytes, false);
        this.keepingPlace(() => this.view.replaceRange(this.textFor(bytes), {line: 0, ch: 0}, {line: this.view.lineCount(), ch: 0}));
    }

    /** @param {string} language */
    highlight(language) {
        if (this.view.getOption('mode') !== LANGUAGES[language])
            this.view.setOption('mode', LANGUAGES[language]);
    }
}

/* ---- JSON ---- */

/** Returns why the bytes are not JSON, or an empty string if they are.
 * @param {string} bytes */
function jsonFlaw(bytes) {
    const text = textOf(bytes);
    try {
        JSON.parse(text || '');
        return '';
    } catch (error) {
        return text === undefined ? 'it is not UTF-8' : /** @type {Error} */ (error).message;
    }
}

/** Splits valid JSON into its tokens. An empty object or array is one token.
 * @param {string} bytes @returns {string[]} */
const jsonTokens = bytes => bytes.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[\w.+-]+|\S/g) || [];

/** Indents valid JSON. It changes only white space, whereas JSON.stringify would round numbers and reorder fields.
 * @param {string} bytes @param {string} lineEnd */
function formattedJson(bytes, lineEnd) {
    let depth = 0;
    /** @param {number} step */
    const newLine = step => lineEnd + '  '.repeat(depth += step);
    return jsonTokens(bytes).map(token => token === '{' || token === '[' ? token + newLine(1)
        : token === '}' || token === ']' ? newLine(-1) + token
            : token === ',' ? token + newLine(0) : token === ':' ? ': '
                : token.startsWith('"') ? token : token.replace(/\s/g, '')).join('') + (bytes.endsWith('\n') ? lineEnd : '');
}

/* ---- files ---- */

/** @param {string} name @param {BlobPart[]} parts */
function saveFile(name, parts) {
    const href = URL.createObjectURL(new Blob(parts, {type: 'application/octet-stream'}));
    /** @type {HTMLElement} */ (el('a', {href, download: name})).click();
    URL.revokeObjectURL(href);
}

/** Saves a value under the last part of its key.
 * @param {string} key @param {string} bytes */
const download = (key, bytes) => saveFile(escaped(key.slice(folderOf(key).length), 100) || 'value', [asArray(bytes)]);
