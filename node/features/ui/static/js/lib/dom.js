// A minimal virtual DOM. Views describe elements with h, and render changes only what differs, which preserves the
// focus, the selection and scroll positions. Strings always become text nodes, so data cannot turn into markup.

const SVG = "http://www.w3.org/2000/svg";
const PROPERTIES = new Set(["value", "checked"]);
// Control characters other than tab and newline, and the characters that reorder text.
const INVISIBLE = /[\0-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

/**
 * Describes an element, as in h("a.button", {href}, "Open"). The props are optional. They are attributes, event
 * handlers such as onclick, a style object, a key that identifies the element among its siblings, and a function
 * rendered(element, isNew). Children that are false, null or undefined show nothing.
 * @param {string} selector
 * @param {[props?: Props | View, ...children: View[]]} children
 */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const hasProps = children[0]?.constructor === Object;
  const props = hasProps ? { .../** @type {Props} */ (children.shift()) } : {};
  props.class = [...classes, props.class].filter(Boolean).join(" ") || null;
  return new Description(tag, props, children);
}

class Description {
  /** @param {Props} props */
  constructor(tag, props, children) {
    this.tag = tag;
    this.props = props;
    this.children = children;
  }
}

/** @type {WeakMap<Node, {id: string, props: Props}>} */
const states = new WeakMap();

/** @param {Partial<Description>} d */
const idOf = (d, index) => `${d?.tag} ${d?.props?.key === undefined ? index : "key " + d.props.key}`;

/** Makes the children of parent match the descriptions. */
export function render(parent, descriptions) {
  const wanted = [descriptions].flat(Infinity);
  const ids = wanted.map(idOf);
  const keep = new Set(ids);
  const existing = new Map();
  for (const node of [...parent.childNodes]) {
    const id = states.get(node)?.id;
    if (keep.has(id) && !existing.has(id)) existing.set(id, node);
    else node.remove();
  }
  let next = parent.firstChild;
  wanted.forEach((description, index) => {
    const node = existing.get(ids[index]) ?? create(description, ids[index], parent);
    const isNew = !existing.delete(ids[index]);
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
    if (description instanceof Description) updateElement(node, description, isNew);
    else updateText(node, description);
  });
}

function create(description, id, parent) {
  const isSVG = description?.tag === "svg" || parent.namespaceURI === SVG;
  let node;
  if (!(description instanceof Description)) node = document.createTextNode("");
  else if (isSVG) node = document.createElementNS(SVG, description.tag);
  else node = document.createElement(description.tag);
  states.set(node, { id, props: {} });
  return node;
}

/** @param {Text} node */
function updateText(node, value) {
  const text = String(value === false ? "" : (value ?? ""))
    .replaceAll("\r\n", "\n")
    .replace(INVISIBLE, (c) => "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0"));
  if (node.data !== text) node.data = text;
}

/**
 * @param {HTMLElement} node
 * @param {Description} description
 */
function updateElement(node, { props, children }, isNew) {
  const state = states.get(node);
  render(node, children); // first, because the value of a select needs its options
  for (const name in { ...state.props, ...props }) {
    const value = props[name];
    if (name === "key" || name === "rendered") continue;
    if (name.startsWith("on")) node[name] = value;
    else if (name === "style") Object.entries(value ?? {}).forEach(([k, v]) => node.style.setProperty(k, v));
    else if (value === state.props[name]) continue;
    else if (PROPERTIES.has(name)) node[name] = value;
    else if (value == null || (value === false && !name.startsWith("aria-"))) node.removeAttribute(name);
    else node.setAttribute(name, String(value));
  }
  state.props = props;
  props.rendered?.(node, isNew);
}
