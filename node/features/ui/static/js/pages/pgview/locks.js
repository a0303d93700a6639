/** @typedef {API.Process & {depth?: number, blocks?: number}} ProcessRow */

/**
 * Returns the processes for which isShown holds, and all that block them, with each blocked process below its first
 * blocker. The order of siblings is kept. The results are copies with depth, and with the number of processes that
 * wait below them as blocks.
 * @param {API.Process[]} processes
 * @param {(p: API.Process) => boolean} isShown
 * @returns {ProcessRow[]}
 */
export function lockTree(processes, isShown) {
  const byPID = new Map(processes.map((p) => [p.pid, p]));
  /** @param {API.Process} p */
  const blockersOf = (p) => (p.blockedBy ?? []).filter((pid) => byPID.has(pid));
  const shown = new Set(processes.filter(isShown));
  for (const p of shown) blockersOf(p).forEach((pid) => shown.add(byPID.get(pid))); // also visits the additions
  const waiters = Map.groupBy(processes, (p) => blockersOf(p)[0]);

  const rows = [];
  const visited = new Set();
  /** @param {API.Process} p */
  function visit(p, depth) {
    if (visited.has(p)) return;
    /** @type {ProcessRow} */
    const row = { ...p, depth };
    const before = visited.add(p).size;
    if (shown.has(p)) rows.push(row);
    waiters.get(p.pid)?.forEach((waiter) => visit(waiter, depth + 1));
    row.blocks = visited.size - before;
  }
  waiters.get(undefined)?.forEach((p) => visit(p, 0));
  processes.forEach((p) => visit(p, 0)); // a deadlock has no root
  return rows;
}
