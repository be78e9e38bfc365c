/** The table of members, and the links to their pages. */

import { element, setAttribute, setText, shape, showList } from "./dom.js";
import { bytes, duration, lag, whole } from "./format.js";
import { memberLink } from "./summary.js";

const LABELS = {
  role: "Role",
  database: "MariaDB",
  lag: "Lag",
  behind: "Behind",
  applied: "Applied",
  missing: "Log missing",
  sessions: "Sessions",
  disk: "Disk free",
  versions: "Versions",
  address: "Peer",
};
const COLUMNS = ["name", ...Object.keys(LABELS)];
const NUMBERS = new Set(["lag", "behind", "applied", "missing", "sessions", "disk"]);
const UNKNOWN = "–";

/** node-2 comes before node-10. */
function byName(members) {
  const order = new Intl.Collator("en", { numeric: true });
  return members.toSorted((one, other) => order.compare(one.name, other.name));
}

/** Show all members. */
export function showMembers(status) {
  setAttribute(document.getElementById("members"), "data-role", status.role);
  showList(
    document.querySelector("#members tbody"),
    byName(status.members),
    (member) => member.id,
    () => element("tr", { role: "row" }, ...COLUMNS.map(makeCell)),
    (row, member) => updateRow(row, member, status),
  );
}

function makeCell(column) {
  const head = column === "name";
  return element(head ? "th" : "td", {
    scope: head ? "row" : null,
    role: head ? "rowheader" : "cell",
    class: NUMBERS.has(column) ? `${column} number` : column,
    "data-label": LABELS[column] ?? null,
  });
}

function updateRow(row, member, status) {
  const cell = Object.fromEntries(COLUMNS.map((column, index) => [column, row.children[index]]));
  const own = member.id === status.id;
  const leads = member.id === status.leader?.id;
  const applies = member.suffrage !== "witness";
  setAttribute(row, "data-alive", member.alive);
  setText(cell.name, own ? `${member.name} (this node)` : member.name);
  showRole(cell.role, member, roleOf(member, leads, own, status));
  // A frozen leader counts as alive for some seconds after another has taken its place.
  const current = own || (member.alive && (leads || member.database.state !== "primary"));
  setText(cell.database, current ? databaseText(member.database) : `${member.database.state}, when last heard`);
  setText(cell.lag, applies && member.alive ? whole(member.applied.lag_groups) : UNKNOWN);
  const seconds = member.applied.lag_seconds;
  setText(cell.behind, applies && member.alive && seconds !== null ? lag(seconds) : UNKNOWN);
  setText(cell.applied, applies ? whole(member.applied.sequence) : UNKNOWN);
  setText(cell.missing, whole(Math.max(0, status.log.last_index - member.match_index)));
  const { alive, host, sessions } = member;
  setText(cell.sessions, alive && Number.isInteger(sessions) ? whole(sessions) : UNKNOWN);
  setText(cell.disk, alive && host.disk_total_bytes ? diskText(host) : UNKNOWN);
  setText(cell.versions, alive ? versionsText(member) : UNKNOWN);
  setText(cell.address, member.address);
}

function diskText(host) {
  const percent = Math.floor((100 * host.disk_free_bytes) / host.disk_total_bytes);
  return `${bytes(host.disk_free_bytes).replace(" ", "\u00a0")} (${percent}%)`;
}

function versionsText(member) {
  const [server] = member.database.version.split("-"); // the rest names the build
  return `WolfScale ${member.host.version || UNKNOWN}${server ? `\nMariaDB ${server}` : ""}`;
}

function roleOf(member, leads, own, status) {
  if (leads) return member.writable ? "leader, takes writes" : "leader";
  if (own) return status.role;
  const waitsForVote = member.suffrage === "learner" && member.wants_vote;
  return waitsForVote || member.suffrage === "witness" ? member.suffrage : "follower";
}

function showRole(cell, member, role) {
  const look = member.alive ? (role.startsWith("leader") ? "good" : "plain") : "error";
  const text = member.alive ? role : `not heard from (${member.suffrage})`;
  const key = `${look} ${text}`;
  if (cell.dataset.shown === key) return;
  cell.dataset.shown = key;
  cell.replaceChildren(
    element("span", { class: "chip", "data-look": look }, look === "plain" ? null : shape(look), text),
  );
}

function databaseText(database) {
  const clone = database.clone;
  if (clone) {
    const total = clone.total_bytes ? ` of ${bytes(clone.total_bytes)}` : "";
    const left = clone.seconds_left ? `, ${duration(clone.seconds_left)} left` : "";
    const amount = `${bytes(clone.received_bytes)}${total}`;
    return `${database.state}: ${clone.phase} ${amount} from ${clone.donor}${left}`;
  }
  const [reason] = database.reason.split("\n"); // a finding has all of it
  return reason ? `${database.state}: ${reason}` : database.state;
}

/** Show the way to every member's page; this node's own is marked. */
export function showNodes(status) {
  showList(
    document.getElementById("nodes"),
    byName(status.members).filter((member) => member.id === status.id || member.api_url),
    (member) => `${member.id} ${member.api_url}`,
    (member) => element("li", {}, member.id === status.id ? ownNode(member) : memberLink(member)),
    () => {},
  );
}

function ownNode(member) {
  return element("a", { "aria-current": "page" }, member.name);
}
