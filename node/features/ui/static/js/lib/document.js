// Reads and changes manifests in their JSON form. Documents are never modified; a change returns a copy.

export const isMapping = (value) => typeof value === "object" && value !== null && !Array.isArray(value);

const own = (mapping, key) => (isMapping(mapping) && Object.hasOwn(mapping, key) ? mapping[key] : undefined);
const allKeys = (...mappings) => [...new Set(mappings.flatMap((m) => (isMapping(m) ? Object.keys(m) : [])))];

export function equal(a, b) {
  if (isMapping(a) && isMapping(b)) return allKeys(a, b).every((key) => equal(own(a, key), own(b, key)));
  return JSON.stringify(a) === JSON.stringify(b);
}

/** A path is text such as "spec.volume.size", or a list of keys, which may contain dots. */
const keysOf = (path) => (Array.isArray(path) ? path : path.split("."));

/** Returns the value at path, or undefined. */
export const getIn = (document, path) => keysOf(path).reduce(own, document);

/** Sets the value at path. undefined removes it, together with the mappings that this leaves empty. */
export function setIn(document, path, value) {
  const [key, ...rest] = keysOf(path);
  if (value === undefined && getIn(document, path) === undefined) return document;
  const result = { ...document, [key]: rest.length > 0 ? setIn(own(document, key), rest, value) : value };
  if (result[key] === undefined) delete result[key];
  return Object.keys(result).length > 0 ? result : undefined;
}

/**
 * Applies the changes from base to mine to theirs. Where both have changed a value, mine wins and the path is added
 * to overlaps. A list counts as one value.
 */
export function merge(base, mine, theirs, overlaps, path = []) {
  if (equal(base, mine)) return theirs;
  if (equal(base, theirs) || equal(mine, theirs)) return mine;
  if (![base, mine, theirs].every((value) => value === undefined || isMapping(value))) {
    overlaps.push(path.join("."));
    return mine;
  }
  const entries = allKeys(base, mine, theirs)
    .map((key) => [key, merge(own(base, key), own(mine, key), own(theirs, key), overlaps, [...path, key])])
    .filter(([, value]) => value !== undefined);
  return entries.length > 0 || (mine && theirs) ? Object.fromEntries(entries) : undefined;
}
