// Uploads dropped or chosen files and folders, a few at a time. An upload continues by itself after a stall, a restart or a change
// of machine, and a refused one is listed with its reason. After such a change, the latest uploads are checked on the successor.
// upload_views.py describes the requests, and missing.js lists what never arrived. Without this script, the form posts one file.
(() => {
  "use strict";
  const tray = document.getElementById("tray"); // navigation.js keeps it through every view
  const list = tray.querySelector(".uploads");
  const AT_ONCE = 3; // a browser has six connections, and the page needs the others
  const QUIET_SECONDS = 3; // after this time without progress, the node is asked whether it still has the request
  const ANSWER_SECONDS = 5;
  const RETRY_SECONDS = 2;
  const SETBACKS_MAX = 8; // the failures in a row, on a machine that answers, after which an upload is given up
  const RECHECK_SECONDS = 300; // a file that arrived this recently may have no second copy yet
  const POLL_SECONDS = 5; // while there are recent files, the page asks this often which machine answers
  const NO_CONNECTION = "No connection. The upload will continue by itself.";
  const waiting = [];
  const running = new Set();
  const failures = new Set();
  const recent = new Set(); // the finished uploads that a successor must check
  const checks = new Set(); // the finished uploads whose check is waiting or running
  const total = { round: 0, files: 0, done: 0, renamed: 0, cancelled: 0, unsure: 0, bytes: 0, sent: 0, lost: 0, startedAt: 0 }; // `round` grows at each reset
  const measured = new Set(); // the uploads that are part of `total.bytes`; `total.lost` has what they sent in vain
  const arrived = new Set(); // the stored paths of this round
  let busy = 0;
  let uploadCount = 0;
  // The folder that is shown, or null if it takes no uploads. The uploads of one choice share a copy of it as their `place`.
  // `here` is the path that was shown, and `base` is its name at the node's `mark`; see upload_folders.py.
  // `filled` has the folders in which the choice has stored a file, and `notes` the lines about its moved folders.
  let shownPlace = null;
  let instance = ""; // identifies the node's process that answered last

  // --- the list ---

  const size = (bytes) => { // as ralnode/util/quantities.py
    for (const [unit, factor] of [["TB", 1e12], ["GB", 1e9], ["MB", 1e6], ["kB", 1e3]]) {
      if (bytes >= factor * 0.9995) return (bytes / factor).toFixed(bytes >= factor * 99.95 ? 0 : 1) + " " + unit;
    }
    return bytes + " B";
  };

  const make = (tag, text, name) => Object.assign(document.createElement(tag), { textContent: text, className: name || "" });

  const bar = (most, label) => {
    const made = make("progress", "");
    made.max = Math.max(1, most);
    made.value = 0;
    made.setAttribute("aria-label", label);
    return made;
  };

  const button = (text, label, action) => {
    const made = Object.assign(make("button", text), { type: "button", onclick: action });
    made.setAttribute("aria-label", label);
    return made;
  };

  // The first line counts all files. Each file that is under way, has failed or got a new name has a line below it.
  const summary = make("li", "", "all");
  const summed = make("span", "");
  const whole = bar(1, "progress of all files");
  const retryAll = button("Retry all", "Retry all", () => retry([...failures]));
  const fold = button("Hide", "Hide or show the list of uploads", () => {
    if (busy || failures.size || tray.matches(".folded")) tray.classList.toggle("folded");
    else list.replaceChildren();
    fold.textContent = tray.matches(".folded") ? "Show" : "Hide";
  });
  fold.className = "tool";
  const resendNote = make("li", "The pool has changed machines or restarted. Files that it lacks are sent again.");
  const pickerNote = make("li", "The browser's folder picker leaves out empty folders. To keep them, drag the folder onto this page.");
  const remedyLine = make("li", "", "buttons");
  const cancelAll = button("Cancel", "Cancel the upload", () => cancel());
  cancelAll.className = "tool";
  summary.append(summed, fold);

  const showInSummary = (element, isShown) => {
    if (!isShown) element.remove();
    else if (!element.parentNode) summary.append(element);
  };

  const sum = () => {
    const { files, done, renamed, cancelled, unsure, bytes, sent } = total;
    const ended = done + failures.size + cancelled;
    if (!summary.isConnected) list.prepend(summary);
    showInSummary(retryAll, failures.size > 1);
    if (!failures.size) remedyLine.remove();
    showInSummary(cancelAll, ended < files);
    showInSummary(whole, ended < files);
    whole.max = Math.max(1, bytes);
    whole.value = sent;
    const seconds = (performance.now() - total.startedAt) / 1000;
    const isMoving = sent && seconds > 2 && !list.querySelector(".paused");
    const left = isMoving ? ", about " + time((bytes - sent) * seconds / (sent + total.lost)) + " left" : "";
    const failed = failures.size ? `, ${failures.size.toLocaleString()} failed` : "";
    const added = `${done.toLocaleString()} added${renamed ? `, ${renamed} under a new name` : ""}${failed}`;
    const adding = `Adding ${ended + 1} of ${files.toLocaleString()}: ${size(sent)} of ${size(bytes)}${left}${failed}`;
    const checking = `Checking that the latest files are still there${failed}`;
    const doubt = unsure ? `, ${unsure} not known` : "";
    const outcome = cancelled ? `Cancelled: ${added}, ${(cancelled - unsure).toLocaleString()} not added${doubt}` : added;
    const afterwards = checks.size ? checking : outcome;
    summed.textContent = ended < files ? adding : afterwards;
    summary.classList.toggle("done", done === files && !checks.size);
  };

  const time = (seconds) => seconds < 90 ? Math.ceil(seconds) + " s" : seconds < 5400 ? Math.round(seconds / 60) + " min"
    : Math.round(seconds / 3600) + " h";

  const sentence = (text) => text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/[^.]$/, "$&.");
  const pathOf = ({ place, folder, file }) => `${folder.slice(place.here.length)}/${file.name}`.replace(/^\//, "");
  const fullPathOf = ({ folder, file }) => `${folder}/${file.name}`;

  const report = (state, uploads) => {
    const files = uploads.map((upload) => {
      const path = fullPathOf(upload).replace(/^\//, "") + (upload.kind === "folder" ? "/" : "");
      return { number: upload.number ??= ++uploadCount, path, isUnsure: upload.isUnsure };
    });
    document.dispatchEvent(new CustomEvent("uploadstate", { detail: { state, files } }));
  };

  const noteUnsure = (upload, isUnsure) => {
    if (isUnsure === upload.isUnsure) return;
    upload.isUnsure = isUnsure;
    report("changed", [upload]);
  };

  const showLine = (upload) => {
    upload.line = make("li", "");
    upload.state = make("span", checks.has(upload) ? "checking" : size(upload.file.size));
    upload.bar = bar(upload.file.size, "progress of " + upload.file.name);
    const name = make("span", pathOf(upload), "name");
    upload.label = make("small", `to ${upload.place.base || "All files"}`);
    name.append(upload.label);
    upload.line.append(name, upload.state, upload.bar);
    summary.after(upload.line);
  };

  const showProgress = (upload, bytes) => {
    total.sent += bytes - upload.sent;
    upload.sent = upload.bar.value = bytes;
    upload.state.className = "";
    upload.state.textContent = bytes < upload.file.size ? Math.floor(100 * bytes / upload.file.size) + " %" : "saving";
    sum();
  };

  const showPause = ({ state }, text, ...links) => {
    state.className = "paused";
    if (state.firstChild.textContent !== text) state.replaceChildren(text, ...links);
    sum();
  };

  // The pages on which an admin can make room stand once for all refused files.
  const showRemedies = (remedies) => {
    const linkTo = ([path, label]) => Object.assign(make("a", label, "button"), { href: tray.parentNode.dataset.rootUrl + path.slice(1) });
    remedyLine.replaceChildren(...remedies.map(linkTo));
    summary.after(remedyLine);
  };

  const showEnd = (upload, { problem, remedies, note, name }) => {
    const { line } = upload;
    line.remove();
    if (!problem) report("over", [upload]);
    if (checks.has(upload) && !problem) {
      checks.delete(upload);
      sum();
      return;
    }
    countAsUnfinished(upload);
    showProgress(upload, upload.file.size);
    upload.round = total.round;
    if (problem) {
      failures.add(upload);
      const again = button("Retry", "Retry " + pathOf(upload), () => retry([upload]));
      line.replaceChildren(line.firstChild, again, make("span", sentence(problem), "failed"));
      list.insertBefore(line, list.querySelector(".renamed"));
      if (remedies) showRemedies(remedies);
    } else {
      total.done++;
      arrived.add(name);
    }
    if (note && !upload.isRenamed) {
      upload.isRenamed = true;
      total.renamed++;
      list.append(make("li", note, "renamed"));
    }
    sum();
  };

  const showCancelled = (uploads) => {
    for (const upload of uploads) {
      upload.line?.remove();
      total.bytes -= upload.file.size;
      total.sent -= upload.sent;
    }
    total.cancelled += uploads.length;
    total.unsure += uploads.filter((upload) => upload.isUnsure).length;
    report("cancelled", uploads);
    sum();
  };

  const arrivedLine = make("li", "");
  const showArrived = () => {
    const details = make("details", "");
    const names = Object.assign(make("div", [...arrived].join("\n"), "names"), { tabIndex: 0 });
    details.append(make("summary", "Show what was added"), names);
    arrivedLine.replaceChildren(details);
    summary.after(arrivedLine);
  };

  // Counts an upload as unsent. Its size is part of the total only once, however often it is sent.
  const countFromStart = (upload) => {
    if (measured.has(upload)) {
      total.sent -= upload.sent;
      total.lost += upload.sent;
    } else {
      total.bytes += upload.file.size;
      measured.add(upload);
    }
    upload.sent = upload.offset = 0;
  };

  // Puts an upload back into the totals if it was being checked and must be sent again. It may be from an earlier round.
  const countAsUnfinished = (upload) => {
    if (!checks.delete(upload)) return;
    if (upload.round === total.round) total.done--;
    else total.files++;
    countFromStart(upload);
    if (!resendNote.isConnected) list.append(resendNote);
    sum();
  };

  // --- one upload ---

  const pause = (seconds) => new Promise((resolve) => { setTimeout(resolve, 1000 * seconds); });

  // Starts a request. Its `answer` has the fields of the JSON and the `status`, which is 0 if no complete answer came.
  // `answerer` names the process that answered.
  const start = (method, query, { body, onprogress = null, seconds = 0 }) => {
    const request = new XMLHttpRequest();
    request.open(method, tray.dataset.uploadUrl + "?" + new URLSearchParams(query));
    request.setRequestHeader("Accept", "application/json");
    request.responseType = "json";
    request.timeout = 1000 * seconds;
    request.upload.onprogress = onprogress;
    const answer = new Promise((resolve) => {
      request.onloadend = () => {
        const { status, response } = request;
        const isOk = status >= 200 && status < 300 && response !== null; // a hotel's portal also answers 200
        const answerer = request.getResponseHeader("Ralnode-Instance") ?? "";
        const mayRetry = request.getResponseHeader("Retry-After") !== null;
        resolve({ ...response, status, isOk, mayRetry, answerer });
        if (answerer) noteInstance(answerer);
      };
    });
    request.send(body);
    return { request, answer };
  };

  const sentPath = ({ here, base }, path) => base + path.slice(here.length);

  // Lists the folders that an upload needs below the one that was shown, the deepest first.
  const foldersOf = ({ folder, place }) => folder.split("/").map((_, at, names) => names.slice(0, at + 1).join("/"))
    .filter((each) => each.length > place.here.length).reverse();

  // Sends a request without a time limit, since a slot or a disk may take long. A machine that was switched off never closes the
  // connection, so the request is abandoned once the machine at this address no longer confirms it.
  const ask = async (upload, method, offset = 0) => {
    const { id, file, kind = "file", replace, since, place } = upload;
    const folder = sentPath(place, upload.folder);
    const base = sentPath(place, foldersOf(upload).find((each) => place.filled.has(each)) ?? place.here);
    const mtime_ms = Math.max(0, file.lastModified);
    const query = { id, kind, name: file.name, size: file.size, mtime_ms, folder, base, ...place.mark, replace, offset };
    if (method === "PUT" || upload.mayBeStored) query.since_ms = since;
    if (method === "GET") Object.assign(query, upload.receipt);
    const body = method === "PUT" ? file.slice(offset) : null;
    const missesMax = body ? 3 : 1; // abandoning a body loses everything after its last checkpoint
    let [hasMoved, wasQueued, misses, isPartial] = [false, false, 0, false];
    const onprogress = ({ loaded }) => {
      hasMoved = true;
      if (loaded) isPartial = offset + loaded < file.size;
      showProgress(upload, Math.min(file.size, offset + loaded));
    };
    const { request, answer } = start(method, query, { body, onprogress });
    upload.interrupt = () => request.abort();
    while (!await Promise.race([answer, pause(QUIET_SECONDS)])) {
      if (!hasMoved) {
        const watch = start("GET", { id, watch: "yes" }, { seconds: ANSWER_SECONDS });
        const { state, status } = await Promise.race([answer, watch.answer]);
        if (request.readyState === XMLHttpRequest.DONE) break;
        wasQueued = state === "queued";
        misses = wasQueued || state === "running" ? 0 : misses + 1;
        if (wasQueued || !status) showPause(upload, wasQueued ? "Waiting for other uploads." : NO_CONNECTION);
      }
      if (hasMoved) [hasMoved, wasQueued, misses] = [false, false, 0];
      if (misses >= missesMax) request.abort();
    }
    return { ...await answer, wasQueued, isPartial, wasAbandoned: misses >= missesMax };
  };

  // Says where the files of a moved folder go. That folder is what remains of both paths without their common end.
  const showMove = ({ place, folder, label }, { moved_to: movedTo }) => {
    if (!movedTo) return;
    label.textContent = `to ${movedTo}`;
    const [before, after] = [folder.split("/"), movedTo.split("/")];
    while (before.length > 1 && after.length > 1 && before.at(-1) === after.at(-1)) {
      before.pop();
      after.pop();
    }
    const old = before.join("/");
    const href = tray.dataset.filesUrl + after.map(encodeURIComponent).join("/");
    const text = make("span", `The folder ${old} was renamed. Your files go to `);
    text.append(Object.assign(make("a", after.join("/")), { href }), ".");
    if (!place.notes.has(old)) place.notes.set(old, list.appendChild(make("li", "")));
    place.notes.get(old).replaceChildren(text);
    if (`${shownPlace?.here}/`.startsWith(`${old}/`)) document.getElementById("list")?.classList.add("renamed-away");
  };

  // Asks where to continue, and sends the rest.
  const attempt = async (upload) => {
    const { place } = upload;
    const found = await ask(upload, "GET");
    if (!found.isOk) return { ...found, isUnreachable: !found.error && [0, 502, 503, 504].includes(found.status) };
    const isFirst = "begun_ms" in found && !("begun_ms" in place.mark);
    if (isFirst) Object.assign(place, { base: found.base, mark: { begun_ms: found.begun_ms } });
    showMove(upload, found);
    upload.since ??= found.since_ms ?? 0;
    if (found.is_there) return found;
    countAsUnfinished(upload);
    noteUnsure(upload, true);
    upload.wasPut = true;
    const offset = upload.distrustsCheckpoint ? 0 : found.offset || 0;
    if (offset > upload.offset) upload.setbacks = 0;
    upload.offset = offset;
    const answer = await ask(upload, "PUT", offset);
    upload.distrustsCheckpoint = offset > 0 && Boolean(answer.error) && !answer.mayRetry && [400, 500].includes(answer.status);
    upload.mayBeStored ||= answer.isOk || !answer.isPartial;
    if (answer.error || !upload.mayBeStored) noteUnsure(upload, false);
    if (answer.isOk) for (const each of foldersOf(upload)) place.filled.add(each);
    showMove(upload, answer);
    return answer;
  };

  const isReadable = (file) => file.slice(0, 1).arrayBuffer().then(() => true, () => false);

  const reasonOf = ({ error, status }) => {
    if (error) return error;
    if (status === 413) return "a proxy in front of the pool refuses files of this size";
    return status ? `the server gave an unexpected answer (status ${status})` : "the connection broke while this file was sent";
  };

  const rest = (upload, seconds) => new Promise((resolve) => {
    upload.interrupt = resolve;
    pause(upload.isCancelled ? 0 : seconds).then(resolve);
  });

  // Finds out whether a cancelled file has arrived after all. The node answers once the aborted request has ended there.
  const settle = async (upload) => {
    if (!upload.wasPut) return null;
    upload.mayBeStored = true;
    const found = await ask(upload, "GET");
    if (found.answerer) upload.isUnsure = false;
    return found.is_there ? found : null;
  };

  // Repeats an upload until it has arrived or is refused. Returns a `problem`, or a `note` if the file got another name.
  // Returns null if the upload was cancelled.
  const bring = async (upload) => {
    if (upload.entry) return { problem: "this cannot be read on your device" };
    let refusals = 0;
    for (upload.setbacks = 0; !upload.isCancelled; await rest(upload, RETRY_SECONDS * Math.max(1, upload.setbacks))) {
      const answer = await attempt(upload);
      const { status } = answer;
      if (answer.isOk) return answer;
      if (upload.isCancelled) break;
      const hasGone = !checks.has(upload) && !await isReadable(upload.file);
      if (hasGone) return { problem: "the file was changed or removed on your device. Choose it again" };
      if (status === 401) {
        const link = Object.assign(make("a", "Sign in to continue"), { href: tray.dataset.signInUrl, target: "_blank" });
        showPause(upload, "You are no longer signed in. ", link);
      } else if (answer.isUnreachable || answer.wasAbandoned) {
        upload.setbacks = 0;
        showPause(upload, NO_CONNECTION);
      } else if (!(answer.wasQueued && [0, 503].includes(status))) {
        const isTemporary = answer.mayRetry || upload.distrustsCheckpoint || [0, 408, 429, 500, 502, 503, 504].includes(status);
        const mayBeRename = status === 403 && !refusals++; // the rights may have moved just now
        if (!(isTemporary || mayBeRename) || ++upload.setbacks === SETBACKS_MAX) return { problem: reasonOf(answer), remedies: answer.remedies };
        showPause(upload, `${sentence(reasonOf(answer))} Trying again.`);
      }
    }
    return settle(upload);
  };

  // --- the queue ---

  const work = async () => {
    busy++;
    tray.classList.add("running");
    for (let upload = waiting.shift(); upload; upload = waiting.shift()) {
      showLine(upload);
      running.add(upload);
      const answer = await bring(upload);
      const wasSent = !checks.has(upload);
      running.delete(upload);
      if (answer) showEnd(upload, answer);
      else showCancelled([upload]);
      if (answer?.isOk && upload.kind !== "folder") remember(upload, answer, wasSent);
    }
    if (--busy) return;
    tray.classList.remove("running");
    if (total.cancelled && total.done) showArrived();
    if (total.done) document.dispatchEvent(new Event("folderchange")); // navigation.js fetches the entries again
  };

  // The checks go on, since their files count as added.
  const cancel = () => {
    const unsent = waiting.splice(0);
    waiting.push(...unsent.filter((upload) => checks.has(upload)));
    showCancelled(unsent.filter((upload) => !checks.has(upload)));
    for (const upload of running) {
      if (checks.has(upload) || upload.isCancelled) continue;
      upload.isCancelled = true;
      showPause(upload, "Cancelling…");
      upload.interrupt?.();
    }
  };

  const startWork = () => {
    sum();
    while (busy < AT_ONCE && waiting.length) work();
  };

  const resetBytesIfIdle = () => {
    if (busy) return;
    Object.assign(total, { bytes: 0, sent: 0, lost: 0, startedAt: performance.now() });
    measured.clear();
  };

  // Each choice and each Retry is an upload with a new id, which resumes nothing: the file may have changed meanwhile.
  const enqueue = (uploads) => {
    resetBytesIfIdle();
    for (const upload of uploads) {
      const id = crypto.getRandomValues(new Uint32Array(3)).join("-");
      countFromStart(upload);
      waiting.push(Object.assign(upload, { id, mayBeStored: false, wasPut: false, receipt: null, askedInstances: new Set() }));
    }
    startWork();
  };

  // --- after a change of machine ---

  const storedPathOf = ({ folder, receipt }) => `${folder}/${receipt.stored_as}`;

  // The machine that has gone may have held the only copy of the latest files. Each process is asked about a file only once,
  // since a proxy may alternate between machines.
  const check = (uploads) => {
    const unasked = uploads.filter((upload) => !upload.askedInstances.has(instance));
    if (!unasked.length) return;
    resetBytesIfIdle();
    for (const upload of unasked.reverse()) {
      upload.askedInstances.add(instance);
      recent.delete(upload);
      checks.add(upload);
      waiting.unshift(Object.assign(upload, { isUnsure: true, isCancelled: false }));
    }
    report("changed", unasked);
    startWork();
  };

  const noteInstance = (answerer) => {
    if (answerer === instance) return;
    instance = answerer;
    check([...recent]);
  };

  // Forgets the uploads that a later one has replaced. A successor that got both might give the name to the earlier content.
  const forgetReplaced = (later, replacedRoot) => {
    for (const upload of [...recent, ...checks]) {
      if (upload.receipt.root !== replacedRoot || storedPathOf(upload) !== storedPathOf(later)) continue;
      upload.isReplaced = true;
      recent.delete(upload);
    }
  };

  // Keeps a finished upload and its receipt among the recent ones, so that a successor can be asked about it.
  const remember = (upload, { answerer, name, root, version = "", replaced_root }, wasSent) => {
    if (wasSent) {
      upload.arrivedAt = performance.now();
      upload.receipt = { version, root, stored_as: name.split("/").at(-1) };
      if (replaced_root) forgetReplaced(upload, replaced_root);
    }
    upload.askedInstances.add(answerer);
    if (upload.isReplaced) return; // this page has replaced the file during its check
    recent.add(upload);
    check([upload]); // another machine may have answered meanwhile
  };

  // Asks who answers, so that an idle page notices a change of machine. Old uploads are forgotten only after an answer, because
  // a successor that has not answered yet must still be asked about them.
  const poll = async () => {
    if (recent.size) {
      const { isOk } = await start("GET", { id: "none", watch: "yes" }, { seconds: ANSWER_SECONDS }).answer;
      const oldestAt = performance.now() - 1000 * RECHECK_SECONDS;
      for (const upload of recent) {
        if (isOk && upload.arrivedAt < oldestAt) recent.delete(upload);
      }
    }
    setTimeout(poll, 1000 * POLL_SECONDS);
  };

  // --- retries and new choices ---

  const retry = async (uploads) => {
    for (const upload of uploads) {
      failures.delete(upload);
      upload.line.remove();
    }
    enqueue(uploads.filter((upload) => !upload.entry));
    for (const upload of uploads.filter((each) => each.entry)) {
      const { entry, folder, place, replace } = upload;
      const found = [];
      await walk(entry, folder, found);
      discard(upload);
      append(found, { place, replace });
    }
  };

  // Forgets a failure whose file is chosen anew.
  const discard = (upload) => {
    failures.delete(upload);
    upload.line.remove();
    total.files--;
    report("over", [upload]);
  };

  const append = (found, choice) => {
    const uploads = found.map((each) => ({ ...each, ...choice, isUnsure: false }));
    total.files += uploads.length;
    report("chosen", uploads);
    enqueue(uploads);
  };

  // A new choice starts a new count, but earlier failures stay listed unless their files are chosen again.
  const add = (found, choice) => {
    if (!found.length) return;
    const paths = new Set(found.map(fullPathOf));
    for (const upload of [...failures].filter((each) => paths.has(fullPathOf(each)))) discard(upload);
    if (!busy) {
      Object.assign(total, { round: total.round + 1, files: failures.size, done: 0, renamed: 0, cancelled: 0, unsure: 0 });
      arrived.clear();
      list.replaceChildren(...[...failures].map((upload) => upload.line));
    }
    append(found, choice);
  };

  // --- choosing files ---

  const currentChoice = () => ({
    place: { ...shownPlace, filled: new Set(), notes: new Map() },
    replace: document.querySelector("#add [name=replace]:checked") ? "yes" : "",
  });
  const folderOf = ({ name, webkitRelativePath: path }) => {
    const depth = path.endsWith(name) ? 1 : name.split("\\").length; // Chrome turns the backslashes of a path into slashes
    return [shownPlace.here, ...path.split("/").slice(0, -depth)].filter(Boolean).join("/");
  };
  const chosen = (files) => add([...files].map((file) => ({ file, folder: folderOf(file) })), currentChoice());

  // Collects the files of a dropped entry. An entry that cannot be read is collected itself, and will be listed as a failure.
  const walk = (entry, folder, found) => read(entry, folder, found).catch(() => {
    found.push({ entry, folder, file: { name: entry.name, size: 0 } });
  });

  const read = async (entry, folder, found) => {
    if (entry.isFile) {
      found.push({ file: await new Promise((resolve, reject) => { entry.file(resolve, reject); }), folder });
      return;
    }
    const reader = entry.createReader();
    const inner = [folder, entry.name].filter(Boolean).join("/");
    const countBefore = found.length;
    for (;;) {
      const part = await new Promise((resolve, reject) => { reader.readEntries(resolve, reject); });
      if (!part.length) break;
      for (const each of part) await walk(each, inner, found);
    }
    if (found.length === countBefore) found.push({ kind: "folder", file: new File([], entry.name), folder });
  };

  const dropped = async (transfer, folder) => {
    const items = [...transfer.items].filter((item) => item.kind === "file"); // gone after the first wait
    const entries = items.map((item) => item.webkitGetAsEntry() || item.getAsFile());
    const choice = currentChoice(); // the visitor may change folders while a large one is read
    const found = [];
    for (const each of entries) {
      if (each instanceof File) found.push({ file: each, folder });
      else await walk(each, folder, found);
    }
    add(found, choice);
  };

  // Changes the form of the folder that is shown: it sends files as soon as they are chosen, and also takes whole folders.
  const adoptForm = () => {
    const form = document.getElementById("add");
    const here = form?.elements.folder.value;
    shownPlace = form && { here, base: here, mark: { shown_ms: form.dataset.shownMs } };
    if (!form) return;
    const input = Object.assign(form.querySelector("input[type=file]"), { multiple: true, required: false });
    const folders = Object.assign(input.cloneNode(), { id: "add-folder", webkitdirectory: true });
    const filesLabel = Object.assign(make("label", "Upload files", "button"), { htmlFor: input.id });
    const folderLabel = Object.assign(make("label", "Upload a folder", "tool"), { htmlFor: folders.id });
    form.querySelector("button").remove();
    form.querySelector("label").remove();
    input.after(filesLabel, folders, folderLabel);
    for (const each of [input, folders]) {
      each.classList.add("unseen");
      each.addEventListener("change", () => { chosen(each.files); each.value = ""; });
    }
    for (const kind of ["change", "cancel"]) { // a browser may report the choice of an empty folder as cancelled
      folders.addEventListener(kind, () => {
        list.append(pickerNote);
        if (!summary.isConnected) sum();
      });
    }
  };

  // A drop is never left to the browser, which would open the file and so end the uploads. shortcuts.js handles dragged entries.
  const isDrag = ({ dataTransfer }) => dataTransfer?.types.includes("Files") && !dataTransfer.types.includes("application/x-ralnode-entries");
  const folderRowAt = ({ target }) => target.closest?.("#list .file[data-kind=folder]");
  const showDrag = (isOver, row) => {
    document.body.classList.toggle("takes-drop", isOver && !row);
    for (const each of document.querySelectorAll(".drop-target")) each.classList.remove("drop-target");
    row?.classList.add("drop-target");
  };
  for (const kind of ["dragenter", "dragover"]) {
    document.addEventListener(kind, (event) => {
      if (!isDrag(event)) return;
      event.preventDefault();
      if (shownPlace) showDrag(true, folderRowAt(event));
      else event.dataTransfer.dropEffect = "none";
    });
  }
  document.addEventListener("dragleave", (event) => { if (!event.relatedTarget) showDrag(false); });
  document.addEventListener("drop", (event) => {
    if (!isDrag(event)) return;
    event.preventDefault();
    showDrag(false);
    if (shownPlace) dropped(event.dataTransfer, folderRowAt(event)?.dataset.path ?? shownPlace.here);
  });
  document.addEventListener("viewchange", adoptForm);
  window.addEventListener("beforeunload", (event) => { if (busy) event.preventDefault(); });
  adoptForm();
  poll();
})();
