// The keys Delete, F2 and /, and dragging entries onto a folder. Each of them submits a form that a button could submit too, so
// the refusals and the confirmations are the same.
(() => {
  "use strict";
  const ENTRIES_TYPE = "application/x-ralnode-entries"; // upload.js ignores a drag of this type
  const selectedRows = () => [...document.querySelectorAll("#list .file:has(input:checked)")];

  const askForName = (row) => {
    const sheet = document.getElementById("rename")?.content.firstElementChild.cloneNode(true);
    if (!sheet) return;
    const { path, name } = sheet.querySelector("form").elements;
    path.value = row.dataset.path;
    name.value = row.dataset.path.split("/").at(-1);
    document.dispatchEvent(new CustomEvent("opendialog", { detail: sheet }));
    const dot = row.dataset.kind === "folder" ? -1 : name.value.lastIndexOf(".");
    name.setSelectionRange(0, dot > 0 ? dot : name.value.length);
  };

  const rename = () => {
    const rows = selectedRows();
    const row = rows.length ? rows.length === 1 && rows[0] : document.activeElement.closest("#list .file");
    const panel = document.querySelector(".one .rename");
    if (row) askForName(row);
    else if (panel) {
      panel.parentElement.open = true;
      panel.querySelector("[name=name]").select();
    }
  };

  const remove = () => {
    const control = selectedRows().length ? "#picked button[value=delete]" : ".one a.grave";
    document.querySelector(control)?.click();
  };

  const KEYS = { Delete: remove, F2: rename, "/": () => document.getElementById("q")?.select() };

  document.addEventListener("keydown", (event) => {
    const isTyping = event.target.matches("textarea, select, input:not([type=checkbox], [type=file])");
    const isModified = event.ctrlKey || event.metaKey || event.altKey;
    if (!KEYS[event.key] || event.repeat || isTyping || isModified || document.querySelector("dialog[open]")) return;
    event.preventDefault();
    KEYS[event.key]();
  });
  document.addEventListener("click", ({ target }) => { if (target.closest("#picked .rename-one")) rename(); });

  // --- dragging ---

  let dragged = null; // the paths that are being dragged, and the fields that select them

  const markTarget = (element) => {
    for (const each of document.querySelectorAll(".drop-target")) each.classList.remove("drop-target");
    element?.classList.add("drop-target");
  };

  const folderAt = ({ target }) => {
    const folder = dragged && target.closest?.("#list .file[data-kind=folder], main .crumbs a");
    return folder && !dragged.paths.includes(folder.dataset.path) ? folder : null;
  };

  document.addEventListener("dragstart", (event) => {
    const row = event.target.closest?.("#list .file");
    const box = row?.querySelector("input");
    if (!box || !document.querySelector("#picked button[value=move]")) return;
    const fields = new FormData(document.getElementById("picked"));
    if (!box.checked) { // an entry outside the selection is moved alone
      fields.delete("all");
      fields.set("pick", box.value);
    }
    dragged = { fields, paths: (box.checked ? selectedRows() : [row]).map((each) => each.dataset.path) };
    event.dataTransfer.setData(ENTRIES_TYPE, "yes");
  });

  document.addEventListener("dragover", (event) => {
    if (!dragged) return;
    markTarget(folderAt(event));
    if (folderAt(event)) event.preventDefault();
  });

  document.addEventListener("drop", (event) => {
    const folder = folderAt(event);
    if (!folder) return;
    event.preventDefault();
    const form = Object.assign(document.createElement("form"), { method: "post", hidden: true });
    form.setAttribute("action", document.querySelector("#picked button[value=delete]").formAction);
    for (const [name, value] of [...dragged.fields, ["do", "move"], ["to", folder.dataset.path]]) {
      form.append(Object.assign(document.createElement("input"), { type: "hidden", name, value }));
    }
    document.body.append(form);
    form.appendChild(document.createElement("button")).click(); // Safari 15 has no requestSubmit
    form.remove();
    endDrag();
  });

  const endDrag = () => {
    dragged = null;
    markTarget(null);
  };
  document.addEventListener("dragend", endDrag);
})();
