// Names the files of an upload that did not arrive, also after a reload, a closed tab or a crash.
//
// upload.js reports each file when it is chosen and when it has arrived. Meanwhile the file has a record in the browser's
// database, of which each user has their own. A record counts as missing once no open tab is sending its file.
(() => {
  "use strict";
  const card = document.getElementById("missing");
  const { owner, rootUrl } = card.parentNode.dataset;
  const name = `ralnode ${rootUrl} ${owner}`;
  const ANSWER_MS = 1000; // how long the other tabs have to say that they are open
  const thisTab = `${Date.now()}-${Math.random()}`;
  const openTabs = new Set();
  const tabs = new BroadcastChannel(name);
  let missing = []; // the records that are shown

  const database = new Promise((resolve) => { // it stays pending in a browser that stores nothing
    const request = window.indexedDB?.open(name) ?? {};
    request.onupgradeneeded = () => request.result.createObjectStore("files", { keyPath: "key" });
    request.onsuccess = () => resolve(request.result);
  });

  const write = async (records, action) => {
    const transaction = (await database).transaction("files", "readwrite");
    for (const record of records) transaction.objectStore("files")[action](action === "put" ? record : record.key);
    transaction.commit();
  };

  const show = (records) => {
    missing = records.sort((one, other) => one.key[0].localeCompare(other.key[0]) || one.key[1] - other.key[1]);
    const unsure = missing.filter((record) => record.isUnsure).length;
    const sure = missing.length - unsure;
    const files = (count) => count === 1 ? "1 file" : `${count.toLocaleString()} files`;
    const rest = unsure ? `, and ${unsure.toLocaleString()} may not have` : "";
    card.hidden = !missing.length;
    card.querySelector("b").textContent = sure ? `${files(sure)} did not arrive${rest}.` : `${files(unsure)} may not have arrived.`;
    card.querySelector(".names").textContent = missing.map(({ path, isUnsure }) => path + (isUnsure ? " (may have arrived)" : "")).join("\n");
  };

  const forget = (isObsolete) => {
    write(missing.filter(isObsolete), "delete");
    show(missing.filter((record) => !isObsolete(record)));
  };

  const review = async () => {
    openTabs.clear();
    tabs.postMessage("");
    await new Promise((resolve) => { setTimeout(resolve, ANSWER_MS); });
    const request = (await database).transaction("files").objectStore("files").getAll();
    request.onsuccess = () => {
      show(request.result.filter(({ key: [tab], isCancelled }) => isCancelled || !(tab === thisTab || openTabs.has(tab))));
      card.dataset.isReviewed = "";
    };
  };

  // `state` is "chosen", "changed", "cancelled" or "over". A file that `isUnsure` has been sent without an answer.
  document.addEventListener("uploadstate", ({ detail: { state, files } }) => {
    const isCancelled = state === "cancelled";
    const records = files.map(({ number, path, isUnsure }) => ({ key: [thisTab, number], path, isUnsure, isCancelled }));
    write(records, state === "over" ? "delete" : "put");
    if (isCancelled) show(missing.concat(records));
    if (state === "chosen") {
      const paths = new Set(files.map((file) => file.path));
      forget((record) => paths.has(record.path));
    }
  });
  tabs.onmessage = ({ data: tab }) => {
    if (tab) openTabs.add(tab);
    else tabs.postMessage(thisTab);
  };
  card.querySelector("button").addEventListener("click", () => forget(() => true));
  document.addEventListener("visibilitychange", () => { if (!document.hidden) review(); });
  review();
})();
