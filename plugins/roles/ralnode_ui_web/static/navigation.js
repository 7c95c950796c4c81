// Moves through the files without loading a new page, so that uploads and music go on. The page works without it.
//
// The server sends whole pages. A page of the files replaces the content of <main>. Any other answer, such as a
// confirmation, a refusal or the folder picker, appears in a dialog. After each replacement the event "viewchange" is sent.
// While the tray lists uploads, every other view replaces <main> too, and whatever is no view opens in a new tab.
(() => {
  "use strict";
  const main = document.querySelector("main");
  const dialog = document.getElementById("sheet");
  const { filesUrl, pickUrl, actionsUrl } = dialog.dataset;
  const tray = document.getElementById("tray");
  const { owner, rootUrl } = tray.parentNode.dataset;
  const NO_VIEWS = ["content", "small", "zip", "s", "api", "certificate.crt", "sign-in", "sign-out"].map((name) => rootUrl + name);
  const FILE_ACTIONS = ["remove", "move", "undelete"].map((name) => actionsUrl + name);
  const REPORT_MS = 15_000; // how long a report stays in sight while the visitor scrolls
  const RETRY_MS = 5000; // the pause after a refresh that got no answer
  const PAUSE_MS_MAX = 10_000; // the longest pause between two refreshes
  const isWithin = (path, folder) => path === folder || path.startsWith(folder + "/");
  const isOurs = ({ origin, pathname }) => origin === location.origin
    && (isWithin(pathname, filesUrl) || isWithin(pathname, pickUrl) || FILE_ACTIONS.includes(pathname));
  const isView = ({ origin, pathname }) => origin === location.origin && pathname.startsWith(rootUrl)
    && !NO_VIEWS.some((each) => isWithin(pathname, each));
  const staysInPage = (url) => isOurs(url) || (isView(url) && tray.querySelector("li") !== null);
  const withoutHash = (url) => url.split("#")[0];
  let shownUrl = withoutHash(location.href);
  let listHtml = document.getElementById("list")?.innerHTML; // as the server sent it, before any script added to it
  let visiting = null; // aborts the latest visit that changes nothing
  let refreshing = null;
  const sendingForms = new Set(); // a second click must not repeat a change that is under way
  const newMark = () => crypto.getRandomValues(new Uint32Array(4)).join("-");
  let once = newMark(); // replaces the forms' own field, since they outlive a change here; a change without an answer may be sent again
  let visitCount = 0;
  let showsFiles = true;
  let staysHere = false; // whether the change that is under way leaves the visitor in this folder

  const load = async (url, options) => {
    const answer = await fetch(url, { cache: "no-store", ...options });
    const isPage = answer.headers.get("Content-Type")?.startsWith("text/html");
    if (!isPage) answer.body?.cancel();
    const page = isPage ? new DOMParser().parseFromString(await answer.text(), "text/html") : null;
    return { answer, page, isFilesPage: Boolean(page?.getElementById("sheet")) };
  };

  const showReports = (page) => {
    const reports = page.querySelector(".flashes");
    document.querySelector(reports ? ".flashes" : ".flashes:not(.in-sight)")?.remove(); // a fresh report may offer Undo
    if (!reports) return;
    reports.classList.add("in-sight");
    setTimeout(() => reports.classList.remove("in-sight"), REPORT_MS);
    main.before(reports);
  };

  const sheetsOf = (page) => new Map([...page.querySelectorAll("link[rel=stylesheet]")].map((link) => [link.getAttribute("href"), link]));
  const ownSheets = sheetsOf(document);
  const showSheets = (page) => {
    const [present, wanted] = [document, page].map(sheetsOf);
    for (const [href, link] of present) if (!ownSheets.has(href) && !wanted.has(href)) link.remove();
    for (const [href, link] of wanted) if (!present.has(href)) document.head.append(link);
  };

  const showView = (page) => {
    refreshing?.abort();
    showsFiles = page.getElementById("sheet") !== null;
    showSheets(page);
    document.querySelector(".top").replaceChildren(...page.querySelector(".top")?.children ?? []);
    const next = page.querySelector("main");
    const content = (element) => [...element.children].filter((child) => !child.matches(".lost"));
    for (const child of content(main)) child.remove();
    main.append(...content(next));
    for (const script of main.querySelectorAll("script[src]")) { // a parsed script never runs
      script.replaceWith(Object.assign(document.createElement("script"), { src: script.src }));
    }
    for (const name of Object.keys(main.dataset)) delete main.dataset[name];
    Object.assign(main.dataset, next.dataset);
    document.title = page.title;
    listHtml = document.getElementById("list")?.innerHTML;
    document.dispatchEvent(new Event("viewchange"));
  };

  const showDialog = (...content) => {
    dialog.querySelector(".content").replaceChildren(...content);
    if (!dialog.open) dialog.showModal();
    dialog.querySelector(".content :is([autofocus], button, a)")?.focus();
  };

  const showFailure = (isChange) => {
    const text = isChange ? "The machine did not answer, so it is not known whether this was done. Look before you try again."
      : "The machine did not answer. Try again in a moment.";
    showDialog(Object.assign(document.createElement("p"), { className: "problem card", textContent: text }));
  };

  const arrive = (page, url, hash, isReturn, isChange) => {
    const isSamePlace = url === shownUrl || (isChange && new URL(url).pathname === new URL(shownUrl).pathname);
    if (isSamePlace || isReturn || history.state?.isViewer) history.replaceState(isReturn ? history.state : null, "", url);
    else {
      history.replaceState({ scrollY }, "");
      history.pushState(null, "", url + hash);
    }
    shownUrl = url;
    showReports(page);
    showView(page);
    if (isSamePlace && showsFiles) return;
    scrollTo(0, isReturn ? history.state?.scrollY ?? 0 : 0);
    main.focus({ preventScroll: true });
    if (!isReturn) document.getElementById(decodeURIComponent(hash.slice(1)))?.scrollIntoView();
    main.querySelector("[aria-invalid], #problem")?.focus();
  };

  // A change is never aborted, because its report would be lost. If the visitor has moved on meanwhile, only the report is shown.
  const visit = async (url, { body = null, isReturn = false } = {}) => {
    const number = ++visitCount;
    visiting?.abort();
    visiting = body ? null : new AbortController();
    main.ariaBusy = "true";
    try {
      const { answer, page, isFilesPage } = await load(url, body ? { method: "POST", body } : { signal: visiting.signal });
      if (body) once = newMark();
      const dialogContent = page?.querySelector("main > article");
      const isOthers = !isOurs(new URL(answer.url));
      const isSignIn = answer.redirected && isOthers;
      const isSameVisitor = page?.querySelector(".trays")?.dataset.owner === owner; // the tray has this visitor's files
      if (isFilesPage && !isSameVisitor) location.assign(answer.url);
      else if (isFilesPage || (isOthers && isSameVisitor)) {
        const isLate = number !== visitCount;
        if (!isLate) dialog.close();
        const { hash } = new URL(body?.get("back") ?? url, location.href); // fetch hides that of a redirect
        if (!(body && (staysHere || isLate))) return arrive(page, answer.url, hash, isReturn, Boolean(body));
        showReports(page);
        await refresh(!isLate);
      } else if (dialogContent && !isSignIn) showDialog(dialogContent);
      else if ((body || !answer.ok) && !isSignIn) showFailure(Boolean(body));
      else location.assign(answer.url); // a download, or the form for signing in
    } catch (error) {
      if (error.name !== "AbortError") showFailure(Boolean(body));
    } finally {
      if (number === visitCount) main.ariaBusy = null;
      const hasNotReturned = isReturn && number === visitCount && withoutHash(location.href) !== shownUrl;
      if (hasNotReturned) history.replaceState(null, "", shownUrl); // the address names what is shown
    }
  };

  const openBeside = (event, url) => {
    if (!tray.matches(".running")) return;
    event.preventDefault();
    open(url, "_blank", "noopener");
  };

  document.addEventListener("click", (event) => {
    const link = event.target.closest("a[href]");
    const isPlain = !(event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
    if (event.defaultPrevented || !link || link.target || !isPlain || (link.hash && withoutHash(link.href) === shownUrl)) return;
    if (!staysInPage(link)) return openBeside(event, link.href);
    event.preventDefault();
    const isWayBack = link.href === shownUrl || (isOurs(link) && link.matches(".buttons > a:not(.help)"));
    if (dialog.contains(link) && isWayBack) return dialog.close();
    if (!dialog.open) staysHere = false;
    visit(link.href);
  });

  document.addEventListener("submit", (event) => {
    const { target: form, submitter } = event;
    const url = new URL(submitter?.getAttribute("formaction") ?? form.getAttribute("action") ?? "", location.href);
    const method = submitter?.getAttribute("formmethod") ?? form.getAttribute("method");
    if (method === "dialog" || (method === "post" && !staysInPage(url))) return;
    const fields = new URLSearchParams(new FormData(form));
    if (submitter?.name) fields.append(submitter.name, submitter.value); // FormData adds it only since Safari 16.4
    fields.delete("once");
    if (method !== "post") url.search = fields;
    if (!staysInPage(url)) return openBeside(event, url);
    event.preventDefault();
    if (sendingForms.has(form)) return;
    staysHere = showsFiles && ("stays" in form.dataset || (dialog.contains(form) && staysHere));
    if (method !== "post") return visit(url);
    fields.set("once", once);
    sendingForms.add(form);
    const ended = visit(url, { body: fields }).finally(() => sendingForms.delete(form));
    document.dispatchEvent(new CustomEvent("changebegin", { detail: ended }));
  });

  addEventListener("popstate", () => {
    dialog.close();
    visiting?.abort();
    if (withoutHash(location.href) !== shownUrl) visit(location.href, { isReturn: true });
  });
  document.addEventListener("opendialog", ({ detail }) => {
    visitCount++; // the answer to an earlier change must not close this dialog
    visiting?.abort();
    main.ariaBusy = null;
    showDialog(detail);
  });
  document.addEventListener("connectionlost", () => { // a request to a silent machine hangs for minutes
    refreshing?.abort();
    visiting?.abort(new Error("no connection")); // unlike other aborts, this one is reported
  });

  // --- fresh entries after a change ---

  let retryTimer = null;
  const refreshLater = () => {
    clearTimeout(retryTimer);
    retryTimer = setTimeout(() => document.dispatchEvent(new Event("folderchange")), RETRY_MS);
  };

  const showGone = () => {
    const text = "This folder has been deleted, moved or renamed.";
    document.getElementById("list")?.replaceChildren(Object.assign(document.createElement("p"), { className: "empty", textContent: text }));
    listHtml = null;
  };

  // Ticks survive a refresh, unless it follows the visitor's own change. An entry that has just arrived is never selected.
  const refresh = async (isOwnChange = false) => {
    if (!showsFiles) return;
    refreshing?.abort();
    refreshing = new AbortController();
    const options = { headers: { "Ralnode-Refresh": "1" }, signal: refreshing.signal };
    const { answer, page, isFilesPage } = await load(shownUrl, options).catch(() => ({}));
    if (!answer || answer.status >= 500 || [408, 429].includes(answer.status)) refreshLater();
    if (answer?.status === 404) showGone();
    if (!isFilesPage || !answer.ok || answer.redirected) return;
    const [here, there] = [document, page].map((each) => each.getElementById("list"));
    if (!here !== !there) return showView(page); // the first file has come, or the last one has gone
    if (!here || (there.innerHTML === listHtml && !isOwnChange)) return;
    listHtml = there.innerHTML;
    const ticked = new Set([...here.querySelectorAll("input:checked")].map((box) => box.value));
    for (const box of there.querySelectorAll("input")) box.checked = ticked.has(box.value) && !isOwnChange;
    here.replaceWith(there);
    document.dispatchEvent(new Event("listchange"));
  };

  // Sorting a large folder takes the node a while, so each refresh is followed by a pause three times as long.
  let isStale = false;
  let isRefreshing = false;
  document.addEventListener("folderchange", async () => {
    isStale = true;
    if (isRefreshing) return;
    isRefreshing = true;
    while (isStale) {
      isStale = false;
      const startedAt = performance.now();
      if (!document.querySelector(".turn")) await refresh(); // a file's page has no entries
      const pauseMs = Math.min(3 * (performance.now() - startedAt), PAUSE_MS_MAX);
      await new Promise((resolve) => { setTimeout(resolve, pauseMs); });
    }
    isRefreshing = false;
  });
})();
