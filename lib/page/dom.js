/* Creates and updates elements. A string only becomes a text node or an attribute value, never markup. */

/** @typedef {Node | string | false | undefined} Child */

const SVG_TAGS = ['svg', 'g', 'circle', 'path', 'text'];

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {...(Child | Child[])} children
 */
function el(tag, attributes, ...children) {
    const e = SVG_TAGS.includes(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag)
        : document.createElement(tag);
    for (const [name, value] of Object.entries(attributes))
        setAttribute(e, name, String(value));
    for (const child of children.flat())
        if (child)
            e.append(child);
    return e;
}

/** @param {Element} e @param {string} name @param {string} value */
function setAttribute(e, name, value) {
    if (name === 'style') // The Content-Security-Policy forbids the attribute itself.
        /** @type {HTMLElement} */ (e).style.cssText = value;
    else if (e.getAttribute(name) !== value)
        e.setAttribute(name, value);
}

/** @param {string} id */
const $ = id => /** @type {HTMLInputElement} */ (document.getElementById(id));

/**
 * Changes only the nodes that differ, so that the focus, the selection and a click in progress survive.
 * @param {Element} old @param {Element} wanted
 */
function patchChildren(old, wanted) {
    const have = [...old.childNodes], want = [...wanted.childNodes];
    have.slice(want.length).forEach(node => node.remove());
    want.forEach((node, i) => {
        const there = have[i];
        if (!there) {
            old.append(node);
        } else if (there.isEqualNode(node)) {
            return;
        } else if (there instanceof Element && node instanceof Element && there.tagName === node.tagName) {
            for (const name of there.getAttributeNames())
                if (!node.hasAttribute(name))
                    there.removeAttribute(name);
            for (const {name, value} of node.attributes)
                setAttribute(there, name, value);
            patchChildren(there, node);
        } else {
            there.replaceWith(node);
        }
    });
}

/** @param {string} id @param {...(Child | Child[])} children */
const show = (id, ...children) => patchChildren($(id), el('div', {}, ...children));

/**
 * The actions of buttons. A button's data-do attribute names its action, and data-with is the argument.
 * @type {Record<string, (argument: string) => unknown>}
 */
const actions = {};

/** @param {string} label @param {string} action @param {string | number} argument */
const button = (label, action, argument, style = '') =>
    el('button', {type: 'button', class: style, 'data-do': action, 'data-with': argument}, label);

/** @param {string} id of a form @param {(event: SubmitEvent) => unknown} handle */
function onSubmit(id, handle) {
    $(id).onsubmit = event => {
        event.preventDefault();
        handle(event);
    };
}

/** @param {Element} e */
const isVisible = e => e.getClientRects().length > 0;

/** @param {...string} names */
const headings = (...names) => el('tr', {class: 'headings'}, names.map(name => el('th', {scope: 'col'}, name)));

/** @param {string} text @param {string} [failure] replaces the text */
const tableNote = (text, failure) => el('caption', {class: failure ? 'warn' : 'dim'}, failure || text);

/** Shows the time alone for today, and the date as well for other days.
 * @param {number} ms since 1970 */
function wallTime(ms) {
    const date = new Date(ms), day = date.toDateString(), time = date.toTimeString(), today = new Date().toDateString();
    return el('time', {title: date.toString()}, day === today ? time.slice(0, 8)
        : day.slice(-4) === today.slice(-4) ? `${day.slice(4, 10)} ${time.slice(0, 5)}` : day.slice(4));
}

/** @param {number} term */
const termColour = term => `c${term % 6}`;

/** @param {number} n */
const rounded = n => Number(n.toPrecision(3)).toLocaleString('en');

/** @param {number} ms */
const duration = ms => ms < 1000 ? `${rounded(ms)} ms` : `${rounded(ms / 1000)} s`;

/** @param {number} n @param {string} noun */
const counted = (n, noun) => `${n.toLocaleString('en')} ${noun}${n === 1 ? '' : 's'}`;

/** @param {number} first @param {number} last */
const entryRange = (first, last) => first === last ? `entry ${last}` : `entries ${first} to ${last}`;

/** @template T @param {T[]} list */
const lastOf = list => list[list.length - 1];
