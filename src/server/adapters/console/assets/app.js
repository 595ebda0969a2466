// Starts the console: signs the user in, and then shows the page that the address names.
//
//   lib/    the API, the session, and what is known about the cluster; draws nothing
//   ui/     elements that pages share
//   pages/  one file for each page, or for a part of one

import { endReadsWith } from "./lib/api.js";
import { watchCluster } from "./lib/cluster.js";
import { passToFirstWindow, takeAnswer } from "./lib/issuer.js";
import { currentRoute } from "./lib/route.js";
import { followSignOut, onRenewalDue, resume } from "./lib/session.js";
import { applyTheme } from "./lib/theme.js";
import { findPage, sections } from "./pages/index.js";
import { secondWindowPage, signInPage } from "./pages/sign-in.js";
import { listenForKeys } from "./ui/keys.js";
import { offerRenewal } from "./ui/renewal.js";
import { shell } from "./ui/shell.js";

const root = document.getElementById("app");

function start() {
  const allowed = sections.filter((section) => section.allowed());
  const frame = shell(allowed);
  root.replaceChildren(frame.element);
  followSignOut();
  onRenewalDue(offerRenewal);
  watchCluster();
  listenForKeys(allowed);

  // Aborting ends the polls, the streams and the reading requests of a page.
  let visit;
  function showPage() {
    visit?.abort();
    visit = new AbortController();
    endReadsWith(visit.signal);
    document.querySelector("dialog")?.close();
    const { parts, query } = currentRoute();
    const show = (page) => frame.show(parts[0] ?? "", page);
    show(findPage(parts)({ query, signal: visit.signal, show }));
  }
  window.addEventListener("hashchange", showPage);
  showPage();
}

applyTheme();
const answer = takeAnswer();
if (passToFirstWindow(answer)) {
  root.replaceChildren(secondWindowPage());
  window.close();
} else {
  resume(answer).then(start, (error) => {
    root.replaceChildren(signInPage(error, start));
    root.querySelector("input").focus();
  });
}
