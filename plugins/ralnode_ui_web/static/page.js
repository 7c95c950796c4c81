// Keeps the page up to date, and says when it cannot. The page works without it.
(() => {
  "use strict";
  const main = document.querySelector("main[data-live]");
  if (!main) return;
  const lost = document.querySelector(".lost");
  const SILENT_MS = 4000; // the node sends a sign of life every 2 s
  const probeUrl = document.currentScript.src; // this script needs no sign-in
  let heardAt = Date.now();

  const take = ({data}) => {
    heardAt = Date.now();
    look();
    const cut = data.indexOf("\n");
    const name = cut < 0 ? data : data.slice(0, cut);
    const element = document.getElementById(name);
    if (name === "mark") document.dispatchEvent(new Event("folderchange")); // listing.js fetches the entries again
    else if (element) element.innerHTML = cut < 0 ? "" : data.slice(cut + 1);
  };

  const follow = () => {
    const stream = new EventSource(main.dataset.live);
    stream.onmessage = take;
    stream.onerror = () => { if (stream.readyState === EventSource.CLOSED) setTimeout(follow, 5000); };
  };

  // Without a sign of life nothing here is known to be true any more: all turns grey. A suspended machine keeps the connection
  // open, so its errors alone would not tell.
  const look = () => {
    const isLost = Date.now() - heardAt > SILENT_MS;
    if (isLost === main.classList.contains("stale")) return;
    main.classList.toggle("stale", isLost);
    const since = new Date(heardAt).toLocaleTimeString([], {hour: "2-digit", minute: "2-digit"});
    lost.textContent = isLost ? `No connection to ${main.dataset.node} since ${since}` : "";
    if (!isLost) return;
    // It may answer all the same: too many windows follow it, or the reader was signed out.
    fetch(probeUrl, {cache: "no-store"}).then(() => {
      if (main.classList.contains("stale")) lost.textContent = "This page no longer updates itself: reload it";
    }, () => {});
  };

  follow();
  setInterval(look, 500);
})();
