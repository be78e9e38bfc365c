/** The table of statements by digest. The node sorts, since the page holds only the first rows. */

import { element, setAttribute, setText, showList } from "./dom.js";
import { milliseconds, whole } from "./format.js";

const INTERVAL_MS = 2000;
const FEW_ROWS = 5;
const MANY_ROWS = 100;
const NONE = "–";
const seconds = (value) => milliseconds(1000 * value);
const COLUMNS = [
  ["load", "Load", (value) => value.toFixed(2)],
  ["calls_per_second", "Calls/s", (value) => (value < 100 ? value.toFixed(1) : whole(value))],
  ["calls", "Calls", whole],
  ["total_seconds", "Total time", seconds],
  ["p95_seconds", "95th percentile", (value, row) => (row.calls ? seconds(value) : NONE)],
  ["max_seconds", "Longest", seconds],
  ["running_seconds", "Running for", (value, row) => (row.running ? seconds(value) : NONE)],
  ["rows", "Rows", whole],
  ["errors", "Errors", whole],
];

export class Digests {
  #table = document.getElementById("digests");
  #note = document.getElementById("digests-note");
  #more = document.getElementById("digests-more");
  #get;
  #sort = "load";
  #limit = FEW_ROWS;
  #requests = 0;
  #due = 0;

  /** @param get fetches a URL with the reader's token. */
  constructor(get) {
    this.#get = get;
    for (const [field, title] of COLUMNS) {
      const button = element("button", { type: "button" }, title);
      button.addEventListener("click", () => this.#ask(field, this.#limit));
      const heading = { scope: "col", role: "columnheader", class: "number", "data-field": field };
      this.#table.tHead.rows[0].append(element("th", heading, button));
    }
    this.#more.addEventListener("click", () => this.#ask(this.#sort, this.#limit === FEW_ROWS ? MANY_ROWS : FEW_ROWS));
  }

  /** Ask the node, unless a request is pending or the last one was recent. */
  refresh() {
    if (performance.now() >= this.#due) this.#ask(this.#sort, this.#limit);
  }

  /** Show nothing of what was known, nor of a pending request. */
  forget() {
    this.#requests += 1;
    this.#due = 0;
    this.#table.tBodies[0].replaceChildren();
  }

  async #ask(sort, limit) {
    const request = ++this.#requests;
    [this.#sort, this.#limit, this.#due] = [sort, limit, Infinity];
    // One further row shows whether there are more.
    const url = new URL(`../../cluster/statements?sort=${sort}&limit=${limit + 1}`, import.meta.url);
    const result = await this.#get(url).catch((error) => error);
    if (request !== this.#requests) return;
    this.#due = performance.now() + INTERVAL_MS;
    if (result instanceof Error) setText(this.#note, `This table is not current: ${result.message}.`);
    else this.#show(result);
  }

  #show({ statements, missing, running_missing: unlisted = [] }) {
    for (const heading of this.#table.tHead.rows[0].cells) {
      setAttribute(heading, "aria-sort", heading.dataset.field === this.#sort ? "descending" : null);
    }
    const keyOf = (row) => `${row.digest} ${row.schema}`;
    showList(this.#table.tBodies[0], statements.slice(0, this.#limit), keyOf, makeRow, updateRow);
    setAttribute(this.#more, "hidden", statements.length > FEW_ROWS ? null : "");
    setText(this.#more, this.#limit === FEW_ROWS ? "Show more" : "Show fewer");
    const notes = [
      statements.length ? "Load is how many calls ran at a time in about the last minute." : "No statement yet.",
      missing.length ? `Statements sent through ${missing.join(", ")} are missing.` : "",
      unlisted.length ? `Calls that still run through ${unlisted.join(", ")} are missing, and may be longer.` : "",
    ];
    setText(this.#note, notes.join(" "));
  }
}

function makeRow(row) {
  const about = [element("code", {}, row.text), element("p", { class: "soft" }), element("p", { class: "soft" })];
  const cells = COLUMNS.map(([, title]) => element("td", { role: "cell", class: "number", "data-label": title }));
  return element("tr", { role: "row" }, element("th", { scope: "row", role: "rowheader" }, ...about), ...cells);
}

function updateRow(line, row) {
  const listed = (shares) =>
    shares
      .map(({ name, calls }) => (shares.length > 1 ? `${name} ${whole((100 * calls) / row.calls)}%` : name))
      .join("; ");
  const [, where, why] = line.cells[0].children;
  const places = [row.schema && `in ${row.schema}`, row.ran_on.length ? `on ${listed(row.ran_on)}` : ""];
  const running = row.running === 1 ? "1 call still runs" : `${whole(row.running ?? 0)} calls still run`;
  setText(where, [places.join(" ").trim(), row.running ? running : ""].filter(Boolean).join("; "));
  setText(why, listed(row.because));
  COLUMNS.forEach(([field, , format], index) => setText(line.cells[index + 1], format(row[field], row)));
}
