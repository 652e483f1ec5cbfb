// What all parts of the page use. Names come from clients, and reach the page through textContent only.

/**
 * @param {string} selector of an element that exists
 * @param {ParentNode} within
 */
const $ = (selector, within = document) => /** @type {HTMLElement} */ (within.querySelector(selector));

/**
 * escaped keeps a name from reversing the text around it.
 * @param {string} text
 */
const escaped = (text) =>
  text.replace(/\p{Bidi_Control}/gu, (mark) => `\\u${mark.charCodeAt(0).toString(16).padStart(4, "0")}`);

/**
 * put changes text only if it differs, so that selections stay and screen readers keep quiet.
 * @param {HTMLElement} element
 * @param {string} text
 */
function put(element, text) {
  const shown = escaped(text);
  if (element.textContent !== shown) element.textContent = shown;
}

/** @type {WeakMap<Element, unknown>} */
const keysOfElements = new WeakMap();

/**
 * list makes the children of parent show items. It keeps the elements that stay, and the focus.
 * @template T
 * @param {HTMLElement} parent
 * @param {string} template
 * @param {T[]} items
 * @param {(item: T, index: number) => unknown} keyOf
 * @param {(element: HTMLElement, item: T) => void} fill
 */
function list(parent, template, items, keyOf, fill) {
  const focused = /** @type {HTMLElement} */ (document.activeElement);
  const keys = items.map(keyOf);
  const wanted = new Set(keys);
  const old = new Map();
  for (const child of [...parent.children]) {
    if (wanted.has(keysOfElements.get(child))) old.set(keysOfElements.get(child), child);
    else child.remove();
  }
  const model = /** @type {HTMLTemplateElement} */ ($(template)).content.children[0];
  items.forEach((item, i) => {
    const element = old.get(keys[i]) ?? model.cloneNode(true);
    keysOfElements.set(element, keys[i]);
    fill(element, item);
    if (parent.children[i] !== element) parent.insertBefore(element, parent.children[i] ?? null);
  });
  if (focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true });
}

/** @type {(item: unknown, index: number) => number} */
const byPlace = (_, i) => i;

/** @type {(item: {name: string}) => string} */
const byName = (item) => item.name;

/** @type {(kind: "lock" | "job", name: string) => string} */
const rowID = (kind, name) => `${kind}-${encodeURIComponent(name)}`;

/**
 * showSection hides an empty section, with its link.
 * @param {string} id
 * @param {boolean} hasRows
 */
function showSection(id, hasRows) {
  $(`#${id}`).hidden = $(`nav a[href="#${id}"]`).hidden = !hasRows;
}
