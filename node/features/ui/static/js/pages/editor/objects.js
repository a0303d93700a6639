// Adds and removes the databases, roles and extensions of a manifest, together with all that refers to them. Each
// function returns a changed copy of the manifest.

import { getIn, setIn } from "../../lib/document.js";

const DATABASES = ["spec", "pgctl", "databases"];

export function withRole(manifest, role) {
  const path = ["spec", "users", role];
  return setIn(manifest, path, getIn(manifest, path) ?? []);
}

export const withDatabase = (manifest, database, owner) =>
  setIn(withRole(manifest, owner), ["spec", "databases", database], owner);

/** @param {"read" | "write"} level */
export const withAccess = (manifest, database, role, level) =>
  setIn(withRole(manifest, role), [...DATABASES, database, "access", role], level);

export const withExtension = (manifest, database, extension) =>
  setIn(manifest, [...DATABASES, database, "extensions", extension], "public");

const without = (manifest, paths) => paths.reduce((result, path) => setIn(result, path, undefined), manifest);

export const withoutDatabase = (manifest, database) =>
  without(manifest, [["spec", "databases", database], ["spec", "preparedDatabases", database], [...DATABASES, database]]);

export function withoutRole(manifest, role) {
  const grants = Object.keys(getIn(manifest, DATABASES) ?? {}).map((database) => [...DATABASES, database, "access", role]);
  return without(manifest, [["spec", "users", role], ["spec", "pgctl", "roles", role], ...grants]);
}

export function withoutExtension(manifest, database, extension) {
  const prepared = ["spec", "preparedDatabases", database];
  const places = [[...DATABASES, database], prepared];
  const result = without(manifest, places.map((path) => [...path, "extensions", extension]));
  return getIn(manifest, prepared) ? setIn(result, prepared, getIn(result, prepared) ?? {}) : result; // it stays declared
}
