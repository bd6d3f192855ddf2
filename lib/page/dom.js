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
const button = (label, action, argument) =>
    el('button', {type: 'button', 'data-do': action, 'data-with': argument}, label);

/** @param {number} term */
const termColour = term => `c${term % 6}`;

/** @param {number} n */
const rounded = n => Number(n.toPrecision(3)).toLocaleString('en');

/** @param {number} ms */
const duration = ms => ms < 1000 ? `${rounded(ms)} ms` : `${rounded(ms / 1000)} s`;

/** @param {number} n @param {string} noun */
const counted = (n, noun) => `${n} ${noun}${n === 1 ? '' : 's'}`;

/** @param {number} first @param {number} last */
const entryRange = (first, last) => first === last ? `entry ${last}` : `entries ${first} to ${last}`;

/** @template T @param {T[]} list */
const lastOf = list => list[list.length - 1];
