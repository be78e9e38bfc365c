/** The first thing to see: can the cluster take writes, who leads, what is wrong and what to do. */

import { element, setAttribute, setText, shape, showList, showPairs } from "./dom.js";
import { clock, counted, duration, moment, whole, zone } from "./format.js";
import { otherPages, pageLink } from "./links.js";

const SEVERITIES = { error: "Error", warning: "Warning", info: "Note" };

/** Show the cluster's state as the node sees it. The node words and grades the headline. */
export function showVerdict(data) {
  const { cluster, headline, time: now } = data;
  const { failover, importing } = data.status;
  const spare = headline.tolerated_failures;
  const warning = headline.writes === "takes writes" && spare === 0 ? " Writes can stop if a voter fails now." : "";
  present(headline.severity ?? "good", headline.text, `As ${data.node} sees it.${warning}`);
  showPairs(document.getElementById("verdict-facts"), [
    ["Leader", cluster.leader?.name ?? "none"],
    ["Term", whole(cluster.term)],
    ["Voters alive", `${cluster.alive_voters} of ${cluster.voters}`],
    ["May still fail", spare > 0 ? counted(spare, "voter") : "none"],
    ["A failover now", failoverText(failover)],
    ["Data found equal", equalText(data.status.verification, now)],
    ["Restorable", restorableText(data.status.backup, now)],
    ...(data.status.backup ? [["Restore proven", proofText(data.status.backup.proof, now)]] : []),
    ...(importing ? [["Import", importText(importing)]] : []),
    ["Committed log entries", whole(cluster.commit_index)],
  ]);
}

function equalText(verification, now) {
  if (!verification) return "–";
  if (verification.differing.length) return "no";
  if (verification.equal_at === null) return "not yet";
  return `${duration(Math.max(1, Math.round(now - verification.equal_at)))} ago`;
}

function restorableText(backup, now) {
  if (!backup) return "no automatic backups";
  if (backup.restorable_to === null) return "not yet";
  return `from ${moment(backup.restorable_from, now)} to ${moment(backup.restorable_to, now)} ${zone(now)}`;
}

function proofText(proof, now) {
  if (!proof) return "not yet";
  return `${duration(Math.max(1, Math.round(now - proof.at)))} ago, in ${duration(proof.seconds)}`;
}

function importText(status) {
  const percent = (share) => `${Math.floor(100 * share)}%`;
  const seconds = (value) => duration(Math.max(1, Math.round(value)));
  const parts = [`${status.databases.join(", ")} from ${status.source}: ${status.stopped ? "stopped" : status.phase}`];
  if (status.copied_share !== null) parts.push(percent(status.copied_share));
  if (status.copy_seconds_left !== null) parts.push(`${seconds(status.copy_seconds_left)} left`);
  if (status.lag_seconds !== null) parts.push(`${status.lag_seconds < 2 ? "less than 2 s" : seconds(status.lag_seconds)} behind`);
  if (status.differing.length) parts.push("differs");
  else if (status.compared_seconds_ago !== null) parts.push("found equal");
  else if (status.compared_share !== null) parts.push(`${percent(status.compared_share)} compared`);
  if (status.without_rows?.length || status.at_finish?.length) parts.push("the rows of some tables left out");
  return parts.join(", ");
}

function failoverText(failover) {
  if (!failover) return "–";
  if (failover.seconds === null) return "not possible";
  return `about ${duration(Math.max(1, Math.round(failover.seconds)))}`;
}

/** Show that nothing is known yet, or no longer. */
export function showNothing() {
  present("plain", "Asking the node", "");
  showPairs(document.getElementById("verdict-facts"), []);
  setText(document.getElementById("announcement"), "");
}

/** Show that the last answer, from before the page was hidden, says nothing of the present. */
export function showOutdated(data) {
  present("plain", "Asking the node", `Below is what ${data.node} said at ${clock(data.time)}.`);
}

/**
 * Show that the node does not answer, and where to go instead.
 *
 * @param state the connection's.
 * @param data the last answer; null before the first.
 */
export function showSilence(state, data) {
  const since = data === null ? "" : ` since ${clock(data.time)} (${duration(state.age)})`;
  const others = data === null ? [] : otherPages(data);
  present(
    "error",
    `${data?.node ?? "This node"} does not answer`,
    `No data${since}: ${state.reason || "nothing came"}. ` +
      (data === null ? "" : "Below is what it said last; the cluster may be well without it. ") +
      `This page goes on trying. Open another node’s${others.length ? ":" : "."}`,
    others,
  );
}

function present(look, headline, detail, others = []) {
  const section = document.getElementById("verdict");
  setAttribute(section, "data-look", look);
  setAttribute(document.getElementById("verdict-shape"), "href", `#shape-${look === "plain" ? "info" : look}`);
  setText(document.getElementById("verdict-headline"), headline);
  setText(document.getElementById("verdict-detail"), detail);
  showList(document.getElementById("verdict-links"), others, (member) => member.api_url, pageLink, () => {});
}

/** Show what is wrong; says so too when nothing is. */
export function showFindings(findings) {
  const none = { severity: "good", what: "Nothing is wrong.", next_step: "" };
  showList(
    document.getElementById("findings"),
    findings.length ? findings : [none],
    // The figures in `what` change from second to second.
    (finding) => `${finding.severity} ${finding.next_step}`,
    (finding) =>
      element(
        "li",
        { "data-look": finding.severity },
        shape(finding.severity),
        element("strong", { class: "severity" }, SEVERITIES[finding.severity] ?? "Good"),
        element("p", { class: "what" }),
        element("p", { class: "next" }),
      ),
    (item, finding) => {
      setText(item.querySelector(".what"), finding.what);
      setText(item.querySelector(".next"), finding.next_step);
    },
  );
}

/** Tell a screen reader when the headline changes, but not of each figure in it. */
export function announce() {
  const headline = `${document.getElementById("verdict-headline").textContent}.`;
  const announcement = document.getElementById("announcement");
  const withoutShare = (text) => text.replace(/\d+%/, "");
  if (withoutShare(announcement.textContent) !== withoutShare(headline)) announcement.textContent = headline;
}
