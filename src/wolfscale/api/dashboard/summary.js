/** The first thing to see: can the cluster take writes, who leads, what is wrong and what to do. */

import { element, setAttribute, setText, shape, showList, showPairs } from "./dom.js";
import { clock, counted, duration, moment, whole, zone } from "./format.js";

const SEVERITIES = { error: "Error", warning: "Warning", info: "Note" };

/** Show the cluster's state as the node sees it. */
export function showVerdict(data) {
  const { cluster } = data;
  const majority = Math.floor(cluster.voters / 2) + 1;
  const [look, headline] = verdict(cluster, majority);
  const { failover, importing } = data.status;
  const acknowledging = cluster.alive_voters - cluster.blocked_voters;
  const spare = Math.min(acknowledging - majority, failover?.spare_leaders ?? Infinity);
  const isFragile = look === "good" && spare <= 0;
  const warning = isFragile ? " Writes can stop if a voter fails now." : "";
  present(isFragile ? "warning" : look, headline, `As ${data.node} sees it.${warning}`);
  showPairs(document.getElementById("verdict-facts"), [
    ["Leader", cluster.leader?.name ?? "none"],
    ["Term", whole(cluster.term)],
    ["Voters alive", `${cluster.alive_voters} of ${cluster.voters}`],
    ["May still fail", spare > 0 ? counted(spare, "voter") : "none"],
    ["A failover now", failoverText(failover)],
    ["Data found equal", equalText(data.status.verification)],
    ["Restorable", restorableText(data.status.backup)],
    ...(data.status.backup ? [["Restore proven", proofText(data.status.backup.proof)]] : []),
    ...(importing ? [["Import", importText(importing)]] : []),
    ["Committed log entries", whole(cluster.commit_index)],
  ]);
}

function equalText(verification) {
  if (!verification) return "–";
  if (verification.differing.length) return "no";
  if (verification.equal_at === null) return "not yet";
  return `${duration(Math.max(1, Math.round(Date.now() / 1000 - verification.equal_at)))} ago`;
}

function restorableText(backup) {
  if (!backup) return "no automatic backups";
  if (backup.restorable_to === null) return "not yet";
  const now = Date.now() / 1000;
  return `from ${moment(backup.restorable_from, now)} to ${moment(backup.restorable_to, now)} ${zone(now)}`;
}

function proofText(proof) {
  if (!proof) return "not yet";
  return `${duration(Math.max(1, Math.round(Date.now() / 1000 - proof.at)))} ago, in ${duration(proof.seconds)}`;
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

function verdict(cluster, majority) {
  const leader = cluster.leader?.name;
  if (cluster.writable && leader) return ["good", `The cluster takes writes, ${leader} leads`];
  const ledBy = cluster.members.find((member) => member.alive && member.leader)?.leader;
  const unheard = cluster.members.find((member) => member.id === ledBy && !member.alive);
  if (!leader && unheard) return ["error", `No writes here: ${unheard.name} leads, and this node does not hear from it`];
  if (cluster.alive_voters < majority) {
    return ["error", `No writes: ${cluster.alive_voters} of ${cluster.voters} voters alive, ${majority} needed`];
  }
  if (!leader) return ["error", "No writes: the voters are electing a leader"];
  const state = cluster.members.find((member) => member.id === cluster.leader.id)?.database.state;
  return ["error", `No writes yet: ${leader} leads, its MariaDB is not ready (${state ?? "unknown"})`];
}

/** Show that nothing is known yet, or no longer. */
export function showNothing() {
  present("plain", "Asking the node", "");
  showPairs(document.getElementById("verdict-facts"), []);
  setText(document.getElementById("announcement"), "");
}

/**
 * Show that the node does not answer, and where to go instead.
 *
 * @param state the connection's.
 * @param data the last answer; null before the first.
 */
export function showSilence(state, data) {
  const name = data?.node ?? "This node";
  const since = state.lastAnswer === null ? "" : ` since ${clock(state.lastAnswer / 1000)} (${duration(state.age)})`;
  const others = (data?.status.members ?? []).filter((member) => member.id !== data.status.id && member.api_url);
  const links = others.flatMap((member) => [" ", memberLink(member)]);
  present(
    "error",
    `${name} does not answer`,
    `No data${since}: ${state.reason || "nothing came"}. ` +
      (data === null ? "" : "Below is what it said last; the cluster may be well without it. ") +
      `This page goes on trying. Open another node’s${links.length ? ":" : "."}`,
    links,
  );
}

function present(look, headline, detail, links = []) {
  const section = document.getElementById("verdict");
  setAttribute(section, "data-look", look);
  setAttribute(document.getElementById("verdict-shape"), "href", `#shape-${look === "plain" ? "info" : look}`);
  setText(document.getElementById("verdict-headline"), headline);
  const paragraph = document.getElementById("verdict-detail");
  const key = JSON.stringify([detail, links.map((link) => link.href ?? link)]);
  if (paragraph.dataset.key !== key) {
    paragraph.dataset.key = key;
    paragraph.replaceChildren(detail, ...links);
  }
}

/** A link to a member's page; only a plain http or https address becomes one. */
export function memberLink(member) {
  const safe = /^https?:\/\/[^/]+$/.test(member.api_url);
  return element("a", { href: safe ? `${member.api_url}/` : null }, member.name);
}

/** Show what is wrong; says so too when nothing is. */
export function showFindings(findings) {
  const none = { severity: "good", what: "Nothing is wrong.", next_step: "" };
  showList(
    document.getElementById("findings"),
    findings.length ? findings : [none],
    // Figures in a text change from second to second: the place in the list keeps the element.
    (finding) => `${finding.severity} ${(findings.length ? findings : [none]).indexOf(finding)}`,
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

/** Tell a screen reader what changed: the verdict and how much is wrong (null: not known), not each figure. */
export function announce(findings) {
  const headline = document.getElementById("verdict-headline").textContent;
  const count = (severity) => findings.filter((finding) => finding.severity === severity).length;
  const wrong =
    findings === null ? "" : ` ${counted(count("error"), "error")}, ${counted(count("warning"), "warning")}.`;
  setText(document.getElementById("announcement"), `${headline}.${wrong}`);
}
