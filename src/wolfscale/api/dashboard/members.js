/** The table of members. */

import { element, setAttribute, setText, shape, showList } from "./dom.js";
import { bytes, duration, lag, whole } from "./format.js";
import { byName } from "./links.js";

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
};
const COLUMNS = ["name", ...Object.keys(LABELS), "addresses"];
const NUMBERS = new Set(["lag", "behind", "applied", "missing", "sessions", "disk"]);
const UNKNOWN = "–";
const LEADER_LOOKS = { "takes writes": "good", "writes wait": "warning" };

/** Show all members. */
export function showMembers({ status, member_states: states }) {
  setAttribute(document.getElementById("members"), "data-role", status.role);
  showList(
    document.querySelector("#members tbody"),
    byName(status.members),
    (member) => member.id,
    () => element("tr", { role: "row" }, ...COLUMNS.map(makeCell)),
    (row, member) => updateRow(row, member, states[member.id], status),
  );
}

function makeCell(column) {
  const head = column === "name";
  const lines = column === "addresses" ? ["Clients", "Peer"] : [];
  const attributes = {
    scope: head ? "row" : null,
    role: head ? "rowheader" : "cell",
    class: NUMBERS.has(column) ? `${column} number` : column,
    "data-label": LABELS[column] ?? null,
  };
  return element(head ? "th" : "td", attributes, ...lines.map((label) => element("div", { "data-label": label })));
}

function updateRow(row, member, state, status) {
  const cell = Object.fromEntries(COLUMNS.map((column, index) => [column, row.children[index]]));
  const own = member.id === status.id;
  const leads = member.id === status.leader?.id;
  const applies = member.suffrage !== "witness";
  setAttribute(row, "data-alive", member.alive);
  setText(cell.name, own ? `${member.name} (this node)` : member.name);
  showRole(cell.role, member, state, roleOf(member, leads, own, status));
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
  const [clients, peer] = cell.addresses.children;
  // A proxy for local clients publishes no address.
  setText(clients, member.mysql_address || (own && status.proxy?.address) || UNKNOWN);
  setText(peer, member.address);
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
  if (leads) return "leader";
  if (own) return status.role;
  const waitsForVote = member.suffrage === "learner" && member.wants_vote;
  return waitsForVote || member.suffrage === "witness" ? member.suffrage : "follower";
}

function showRole(cell, member, state, role) {
  const writes = role === "leader" && state in LEADER_LOOKS;
  const look = member.alive ? (writes ? LEADER_LOOKS[state] : "plain") : "error";
  const text = member.alive ? (writes ? `${role}, ${state}` : role) : `not heard from (${member.suffrage})`;
  const chip = () => element("span", { class: "chip", "data-look": look }, look === "plain" ? null : shape(look), text);
  showList(cell, [text], String, chip, () => {});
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
