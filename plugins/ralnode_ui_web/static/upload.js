// Adds files and folders by drag and drop or choice, a few at a time, with progress; goes on by itself where an upload was cut off.
// Without it the same form posts a file.
(() => {
  "use strict";
  const form = document.getElementById("add");
  if (!form) return;
  const input = form.querySelector("input[type=file]");
  const list = form.querySelector(".uploads");
  const AT_ONCE = 3;
  const ASKED_BYTES_MIN = 1e6; // smaller files are sent sooner than it is known whether they are there
  const TRIES_MAX = 10;
  const SHOWN_MAX = 8;
  const waiting = [];
  const total = { files: 0, done: 0, failed: 0, renamed: 0, bytes: 0, sent: 0, startedAt: 0 };
  let busy = 0;

  const address = ({ file, folder, replace }, offset) => form.action + "?" + new URLSearchParams({
    name: file.name, size: file.size, mtime_ms: file.lastModified, folder, replace, ...(offset === null ? {} : { offset }),
  });

  const size = (bytes) => { // as ralnode/api/quantities.py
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

  // The first line counts all of them; one more for each that is under way, has failed or got a new name.
  const summary = make("li", "", "all");
  const summed = make("span", "");
  const whole = bar(1, "progress of all files");
  summary.append(summed, whole);

  const sum = () => {
    const { files, done, failed, renamed, bytes, sent } = total;
    if (!summary.isConnected) list.prepend(summary);
    if (!whole.isConnected) summary.append(whole);
    whole.max = Math.max(1, bytes);
    whole.value = sent;
    const seconds = (performance.now() - total.startedAt) / 1000;
    const left = sent && seconds > 2 ? ", about " + time((bytes - sent) * seconds / sent) + " left" : "";
    summed.textContent = done + failed < files
      ? `Adding ${done + failed + 1} of ${files.toLocaleString()}: ${size(sent)} of ${size(bytes)}${left}`
      : `${done.toLocaleString()} added${renamed ? `, ${renamed} under a new name` : ""}${failed ? `, ${failed} not` : ""}`;
    if (done + failed === files) whole.remove();
    summary.classList.toggle("done", done === files);
  };

  const time = (seconds) => seconds < 90 ? Math.ceil(seconds) + " s" : seconds < 5400 ? Math.round(seconds / 60) + " min"
    : Math.round(seconds / 3600) + " h";

  const line = (file) => {
    const item = make("li", "");
    const state = make("span", size(file.size));
    const progress = bar(file.size, "progress of " + file.name);
    item.append(make("span", file.name, "name"), state, progress);
    list.append(item);
    return { item, state, progress };
  };

  // What of it is here of an upload that was cut off, and why it would be refused: sending first would show no reason.
  const begun = async (upload) => {
    const answer = await fetch(address(upload, null), { headers: { Accept: "application/json" } });
    return answer.ok ? answer.json() : { offset: 0, refusal: "" };
  };

  const send = (upload, offset, progress) => new Promise((resolve, reject) => {
    const { file } = upload;
    const request = new XMLHttpRequest();
    request.open("PUT", address(upload, offset));
    request.setRequestHeader("Accept", "application/json");
    request.upload.onprogress = (event) => progress(Math.min(file.size, offset + event.loaded));
    request.onload = () => {
      let answer = {};
      try { answer = JSON.parse(request.responseText); } catch { /* said below */ }
      resolve(request.status < 300 ? answer : { problem: answer.error || "refused (" + request.status + ")" });
    };
    request.onerror = reject;
    request.send(offset ? file.slice(offset) : file);
  });

  const pause = (seconds) => new Promise((resolve) => { setTimeout(resolve, 1000 * seconds); });

  // Returns a `problem` if it was refused, a `note` if it got a new name.
  const bring = async (upload, shown, progress) => {
    const { file } = upload;
    for (let tries = 1; ; tries++) {
      try {
        const { offset, refusal, is_there } = file.size < ASKED_BYTES_MIN ? {} : await begun(upload);
        if (is_there || refusal) return { problem: refusal };
        return await send(upload, Math.min(file.size, offset || 0), progress);
      } catch {
        if (tries === TRIES_MAX) return { problem: "connection lost; drop the file again to continue" };
        shown.state.textContent = "connection lost, trying again";
        await pause(Math.min(30, 2 * tries));
      }
    }
  };

  const work = async () => {
    busy++;
    for (let next = waiting.shift(); next; next = waiting.shift()) {
      const { file } = next;
      const shown = line(file);
      let before = 0;
      const progress = (bytes) => {
        total.sent += bytes - before;
        before = bytes;
        shown.progress.value = bytes;
        shown.state.textContent = bytes < file.size ? Math.floor(100 * bytes / file.size) + " %" : "saving";
        sum();
      };
      const { problem, note } = await bring(next, shown, progress);
      progress(file.size);
      if (problem) {
        total.failed++;
        shown.state.textContent = problem;
        shown.state.className = "failed";
        shown.progress.remove();
      } else if (note) {
        total.done++;
        total.renamed++;
        shown.item.replaceChildren(make("span", note, "name"));
      } else {
        total.done++;
        shown.item.remove();
      }
      while (list.children.length > SHOWN_MAX + 1) (list.querySelector("li:has(> .name:only-child)") || list.children[1]).remove(); // notes go first
      sum();
    }
    busy--;
    if (!busy && total.done) document.dispatchEvent(new Event("folderchange")); // listing.js fetches the entries again
  };

  const add = (found) => {
    if (!busy) Object.assign(total, { files: 0, done: 0, failed: 0, renamed: 0, bytes: 0, sent: 0, startedAt: performance.now() });
    if (!busy) list.replaceChildren();
    for (const each of found) {
      waiting.push({ ...each, replace: form.elements.replace?.checked ? "yes" : "" });
      total.files++;
      total.bytes += each.file.size;
    }
    if (found.length) sum();
    while (busy < Math.min(AT_ONCE, waiting.length + busy)) work();
  };

  const here = form.elements.folder.value;
  const within = (path) => [here, ...path.split("/").slice(0, -1)].filter(Boolean).join("/");
  const chosen = (files) => add([...files].map((file) => ({ file, folder: within(file.webkitRelativePath || "") })));

  // Everything in a folder that was dropped: a browser lists it in parts.
  const walk = async (entry, folder, found) => {
    if (entry.isFile) {
      found.push({ file: await new Promise((resolve, reject) => { entry.file(resolve, reject); }), folder });
      return;
    }
    const reader = entry.createReader();
    const inner = [folder, entry.name].filter(Boolean).join("/");
    for (;;) {
      const part = await new Promise((resolve, reject) => { reader.readEntries(resolve, reject); });
      if (!part.length) return;
      for (const each of part) await walk(each, inner, found);
    }
  };

  const dropped = async (transfer) => {
    const items = [...transfer.items].filter((item) => item.kind === "file"); // gone after the first wait
    const entries = items.map((item) => item.webkitGetAsEntry() || item.getAsFile());
    const found = [];
    for (const each of entries) {
      if (each instanceof File) found.push({ file: each, folder: here });
      else await walk(each, here, found);
    }
    add(found);
  };

  // Several at once, and no button: they go as soon as they are chosen. A second field for whole folders.
  input.multiple = true;
  input.required = false;
  form.querySelector("button").remove();
  const folders = input.cloneNode();
  folders.id = "add-folder";
  folders.webkitdirectory = true;
  const label = make("label", "Choose a folder", "button");
  const first = make("label", "Choose files", "button");
  label.htmlFor = folders.id;
  first.htmlFor = input.id;
  form.querySelector("label").textContent = "Drop files and folders here, or";
  input.after(first, folders, label);
  for (const each of [input, folders]) {
    each.classList.add("unseen");
    each.addEventListener("change", () => { chosen(each.files); each.value = ""; });
  }

  const isDrag = (event) => event.dataTransfer && [...event.dataTransfer.types].includes("Files");
  for (const kind of ["dragenter", "dragover"]) {
    document.addEventListener(kind, (event) => {
      if (!isDrag(event)) return;
      event.preventDefault();
      form.classList.add("over");
    });
  }
  document.addEventListener("dragleave", (event) => { if (!event.relatedTarget) form.classList.remove("over"); });
  document.addEventListener("drop", (event) => {
    if (!isDrag(event)) return;
    event.preventDefault();
    form.classList.remove("over");
    dropped(event.dataTransfer);
  });
  window.addEventListener("beforeunload", (event) => { if (busy) event.preventDefault(); });
})();
