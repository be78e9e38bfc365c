/** The schema changes that are running, with each member's progress. */

import { element, setAttribute, setText, showList } from "./dom.js";
import { duration } from "./format.js";

/** Show them; without any, the whole part is hidden. */
export function showSchemaChanges(changes) {
  setAttribute(document.getElementById("schema"), "hidden", changes.length ? null : "");
  showList(
    document.getElementById("schema-changes"),
    changes,
    (change) => JSON.stringify(change.tables),
    (change) => element("li", {}, element("h3", {}, change.tables.join(", ")), element("ul")),
    (item, change) => showProgress(item.lastElementChild, change.members),
  );
}

function showProgress(list, members) {
  showList(list, members, (member) => member.name, makeRow, updateRow);
}

function makeRow(member) {
  const bar = element("progress", { max: 100, "aria-label": member.name });
  return element("li", {}, element("strong", {}, member.name), element("span"), bar);
}

function updateRow(row, member) {
  const [, text, bar] = row.children;
  const percent = member.percent === null ? "" : `, ${Math.floor(member.percent)}%`;
  const time = member.seconds === null ? "" : ` (began ${duration(member.seconds)} ago)`;
  setText(text, `${member.phase}${percent}${time}`);
  setAttribute(bar, "value", member.percent);
  setAttribute(bar, "hidden", member.percent === null ? "" : null);
}
