/** The links to the pages of the other members. */

import { element, showList } from "./dom.js";

/** node-2 comes before node-10. */
export function byName(members) {
  const order = new Intl.Collator("en", { numeric: true });
  return members.toSorted((one, other) => order.compare(one.name, other.name));
}

/** Return the other members whose pages this browser can be expected to reach. */
export function otherPages(data) {
  const { id, members } = data.status;
  const own = pageOf(members.find((member) => member.id === id));
  // The addresses that members publish are of no use to whoever comes through a reverse proxy or a tunnel.
  const isDirect = !data.forwarded && location.pathname === "/" && own?.port === location.port;
  return isDirect ? byName(members).filter((member) => member.id !== id && pageOf(member)) : [];
}

/** Only a plain http or https address names a page. */
function pageOf(member) {
  return /^https?:\/\/[^/]+$/.test(member?.api_url) ? URL.parse(member.api_url) : null;
}

/** Make a list item with the link to the page of a member from `otherPages`. */
export function pageLink(member) {
  return element("li", {}, element("a", { href: pageOf(member).href }, member.name));
}

/** Show the way to every member's page; this node's own is marked. */
export function showNodes(data) {
  const own = { name: data.node, api_url: null };
  showList(
    document.getElementById("nodes"),
    byName([own, ...otherPages(data)]),
    (member) => `${member.name} ${member.api_url}`,
    (member) => (member === own ? element("li", {}, element("a", { "aria-current": "page" }, own.name)) : pageLink(member)),
    () => {},
  );
}
