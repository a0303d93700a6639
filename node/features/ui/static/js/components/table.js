import { h } from "../lib/dom.js";
import { MISSING, number } from "../lib/format.js";
import { empty } from "./widgets.js";

const PAGE_SIZE = 100; // rows drawn at first, which keeps a redraw cheap however many there are

/**
 * A column is {label, cell(row), value(row), numeric, class, title}. It is sortable if it has value, which also
 * serves as the default cell. Numeric columns are aligned to the right and start with the largest value. false
 * leaves a column out. A column with isUsed(row) appears once that is true for a row, and then stays.
 * @template Row
 */
export class Table {
  limit = PAGE_SIZE;
  #used = new Set();

  /**
   * The options are key(row), rowClass(row), the text for an empty table, and the label of the column to sortBy.
   * @param {Page} page
   * @param {(Column<Row> | false)[]} columns
   * @param {{key?: (row: Row) => unknown, rowClass?: (row: Row) => unknown, empty: string, sortBy?: string}} options
   */
  constructor(page, columns, options) {
    this.page = page;
    this.columns = columns.filter((column) => column !== false);
    this.options = options;
    this.sortColumn = this.columns.find((c) => c.label === options.sortBy);
    this.descending = Boolean(this.sortColumn?.numeric);
  }

  /**
   * Returns rows in the order that the user chose. Missing values come last in both directions.
   * @param {Row[]} rows
   */
  sorted(rows) {
    const value = this.sortColumn?.value;
    if (!value) return rows;
    return rows.toSorted((rowA, rowB) => {
      const a = value(rowA);
      const b = value(rowB);
      if (a == null || b == null) return Number(a == null) - Number(b == null);
      return (typeof a === "string" ? collator.compare(a, String(b)) : a - Number(b)) * (this.descending ? -1 : 1);
    });
  }

  /**
   * Draws rows in the given order.
   * @param {Row[]} rows
   */
  view(rows) {
    const { key, rowClass, empty: emptyText } = this.options;
    const showMore = () => {
      this.limit += 5 * PAGE_SIZE;
      this.page.update();
    };
    const columns = this.#usedColumns(rows);
    return h("div.table", { rendered: keepFitting },
      h("table",
        h("thead", h("tr", columns.map((column) => this.#heading(column)))),
        h("tbody", rows.slice(0, this.limit).map((row) =>
          h("tr", { key: key?.(row), class: rowClass?.(row), onclick: followRowLink }, cells(columns, row))))),
      rows.length === 0 && empty(emptyText),
      rows.length > this.limit &&
        h("footer", `${number(this.limit)} of ${number(rows.length)}`,
          h("button", { onclick: showMore }, "Show more")));
  }

  /** @param {Row[]} rows */
  #usedColumns(rows) {
    for (const column of this.columns) {
      if (!column.isUsed || rows.some(column.isUsed)) this.#used.add(column);
    }
    return this.columns.filter((column) => this.#used.has(column));
  }

  /** @param {Column<Row>} column */
  #heading(column) {
    const active = column === this.sortColumn;
    const sort = () => {
      this.descending = active ? !this.descending : Boolean(column.numeric);
      this.sortColumn = column;
      this.page.update();
    };
    const order = active ? (this.descending ? "descending" : "ascending") : null;
    return h("th", { scope: "col", class: classOf(column), title: column.title, "aria-sort": order },
      column.value ? h("button", { onclick: sort }, column.label) : column.label);
  }
}

/**
 * Draws a short table that cannot be sorted.
 * @template Row
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 */
export const plainTable = (columns, rows) =>
  h("div.table", { rendered: keepFitting }, h("table",
    h("thead", h("tr", columns.map((c) => h("th", { scope: "col", class: classOf(c), title: c.title }, c.label)))),
    h("tbody", rows.map((row) => h("tr", cells(columns, row))))));

const MAX_TIGHTNESS = 2; // see components.css

/**
 * Makes a table tighter whenever it is wider than its frame. It loosens only with the window, so it does not flicker.
 * @param {Record<string, any>} frame
 */
function keepFitting(frame, isNew) {
  if (!isNew) return;
  let fittedTo;
  function fit() {
    if (fittedTo !== innerWidth) delete frame.dataset.tightness;
    fittedTo = innerWidth;
    for (let n = Number(frame.dataset.tightness ?? 0); n < MAX_TIGHTNESS && frame.scrollWidth > frame.clientWidth; n++) {
      frame.dataset.tightness = n + 1;
    }
  }
  const observer = new ResizeObserver(() => requestAnimationFrame(fit));
  observer.observe(/** @type {Element} */ (frame));
  observer.observe(frame.firstChild);
}

const collator = new Intl.Collator("en", { numeric: true });
/** @param {{numeric?: boolean, class?: string}} column */
const classOf = (column) => [column.numeric && "numeric", column.class].filter(Boolean).join(" ");

/**
 * @template Row
 * @param {Column<Row>[]} columns
 * @param {Row} row
 */
const cells = (columns, row) =>
  columns.map((column) => {
    const content = (column.cell ?? column.value)(row) ?? MISSING;
    const title = column.class?.startsWith("short") && content !== MISSING && content; // the cell may cut it off
    return h("td", { class: classOf(column) + (content === MISSING ? " missing" : ""), title }, content);
  });

/**
 * A click anywhere in a row activates its element of class row-link, unless the user is selecting text.
 * @param {ViewEvent} event
 */
function followRowLink(event) {
  if (event.target.closest("a, button") || !getSelection().isCollapsed) return;
  event.currentTarget.querySelector(".row-link")?.click();
}
