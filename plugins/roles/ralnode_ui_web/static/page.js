// Keeps the page up to date, says when it cannot, and follows the pool's name to another machine. The page works without it.
//
// A machine that was switched off closes no connection, and a browser would wait on those for many minutes. So every wait here has
// a short limit. Each probe that times out discards one dead connection, until the browser must look the name up again.
(() => {
  "use strict";
  const main = document.querySelector("main");
  const lost = document.querySelector(".lost");
  let liveUrl = main.dataset.live; // only pages that show the pool's status have a stream
  const probeUrl = document.currentScript.dataset.probeUrl;
  const PROBE_MS = 5000; // the time between probes, and the limit for each
  const STREAM_SILENT_MS = 4000; // a stream has a sign of life every 2 s
  const postponed = new Map(); // the addresses of the pictures that were loading when the connection was lost
  const edited = new WeakSet(); // the fields in which the visitor has typed or chosen something
  let heardAt = Date.now();
  let shownAt = Date.now();
  let stream = null;
  let isRefused = false; // whether the machine answers but gives no stream, as after a sign-out
  let missedProbes = 0;

  const isSilent = () => Date.now() - Math.max(heardAt, shownAt) > (liveUrl ? STREAM_SILENT_MS : 3 * PROBE_MS);

  // Without a sign of life, nothing here is known to be true any more, so everything turns grey.
  const look = () => {
    if (document.hidden) return;
    const since = new Date(heardAt).toLocaleTimeString([], {hour: "2-digit", minute: "2-digit"});
    const problem = isRefused ? "This page no longer updates itself: reload it"
      : `No connection to ${main.dataset.node || "the pool"} since ${since}`;
    const text = isSilent() ? problem : "";
    main.classList.toggle("stale", isSilent());
    if (lost.textContent !== text) lost.textContent = text;
  };

  const hear = () => {
    heardAt = Date.now();
    isRefused = false;
    for (const [picture, address] of postponed) picture.src = address;
    postponed.clear();
    if (missedProbes) document.dispatchEvent(new Event("folderchange"));
    missedProbes = 0;
    look();
  };

  // An edited field stays as it is, and a field keeps the focus.
  const fill = (element, html) => {
    const focusedId = element.contains(document.activeElement) ? document.activeElement.id : "";
    const kept = [...element.querySelectorAll("input, select")].filter((field) => edited.has(field));
    element.innerHTML = html;
    for (const field of kept) document.getElementById(field.id)?.replaceWith(field);
    if (focusedId) document.getElementById(focusedId)?.focus({preventScroll: true});
  };

  const take = ({data}) => {
    hear();
    const cut = data.indexOf("\n");
    const name = cut < 0 ? data : data.slice(0, cut);
    const element = document.getElementById(name);
    if (name === "mark") document.dispatchEvent(new Event("folderchange")); // navigation.js fetches the entries again
    else if (element) fill(element, cut < 0 ? "" : data.slice(cut + 1));
  };

  // A hidden tab has no stream, because a browser has only six connections for all its tabs and uploads.
  const follow = () => {
    stream?.close();
    if (!liveUrl || document.hidden) return;
    stream = new EventSource(liveUrl);
    stream.onmessage = take;
    stream.onerror = ({target}) => { isRefused = target.readyState === EventSource.CLOSED; };
  };

  // Pictures and listings that wait for a dead machine could occupy all six connections.
  const freeConnections = () => {
    document.dispatchEvent(new Event("connectionlost"));
    for (const picture of [...document.images].filter((each) => !each.complete)) {
      postponed.set(picture, picture.src);
      picture.removeAttribute("src");
    }
  };

  const probe = async () => {
    const limit = new AbortController();
    setTimeout(() => limit.abort(), PROBE_MS - 100);
    const options = {cache: "no-store", priority: "high", signal: limit.signal};
    if (!await fetch(probeUrl, options).then((answer) => answer.ok && answer.text()).catch(() => false)) {
      isRefused = false;
      if (++missedProbes > 2) freeConnections();
    } else if (!liveUrl) hear();
    else if (isSilent()) follow();
  };

  document.addEventListener("visibilitychange", () => {
    shownAt = Date.now();
    follow();
  });
  document.addEventListener("viewchange", () => { // each tab, machine and top-level folder has a stream of its own, or none
    const withoutTicket = (url) => url?.replace(/since=[^&]*/, "");
    if (withoutTicket(liveUrl) === withoutTicket(main.dataset.live)) return;
    liveUrl = main.dataset.live;
    shownAt = Date.now();
    follow();
  });
  main.addEventListener("input", ({target}) => edited.add(target));
  main.classList.add("followed");
  follow();
  setInterval(look, 500);
  setInterval(() => { if (!liveUrl || isSilent()) probe(); }, PROBE_MS);
})();
