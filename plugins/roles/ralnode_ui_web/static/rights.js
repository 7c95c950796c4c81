// Lets an admin pick a user's folders. It fills the form's two lists of paths, which also work without it.
(() => {
  "use strict";
  const picker = document.getElementById("rights");
  const lists = { write: document.getElementById("write"), read: document.getElementById("read") };
  const LEVELS = { "": "No access", read: "May read", write: "May change" };
  const [chosenList, folderList] = picker.querySelectorAll("ul");
  const crumbs = picker.querySelector(".crumbs");
  const make = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const pathsIn = (list) => list.value.split("\n").map((line) => line.trim().replace(/^\/+(?=.)/, "").replace(/(.)\/+$/, "$1")).filter(Boolean);
  const levelOf = (path) => Object.keys(lists).find((level) => pathsIn(lists[level]).includes(path)) ?? "";
  const isAbove = (folder, path) => folder !== path && (folder === "/" || path.startsWith(folder + "/"));
  const inheritedLevelOf = (path) => Object.keys(lists).find((level) => pathsIn(lists[level]).some((each) => isAbove(each, path))) ?? "";
  let openCount = 0;

  // The right to a folder covers its subfolders, and a subfolder cannot have less.
  const showLevel = (select) => {
    const { path } = select.dataset;
    const inherited = inheritedLevelOf(path);
    const [none, read] = select.options;
    none.text = inherited ? `${LEVELS[inherited]}, as above` : LEVELS[""];
    read.disabled = inherited === "write";
    select.value = read.disabled && levelOf(path) === "read" ? "" : levelOf(path);
  };

  const setLevel = (path, level) => {
    for (const [name, list] of Object.entries(lists)) {
      const others = pathsIn(list).filter((each) => each !== path);
      list.value = (name === level ? [...others, path] : others).join("\n");
    }
    showChosen();
  };

  const row = (path, label) => {
    const select = make("select", { ariaLabel: `Access to ${path}`, onchange: () => setLevel(path, select.value) });
    select.append(...Object.entries(LEVELS).map(([level, text]) => new Option(text, level)));
    select.dataset.path = path;
    showLevel(select);
    const item = make("li");
    item.append(label, select);
    return item;
  };

  const showChosen = () => {
    const paths = [...new Set(Object.values(lists).flatMap(pathsIn))].sort();
    chosenList.replaceChildren(...paths.map((path) => row(path, make("span", { textContent: path }))));
    for (const select of folderList.querySelectorAll("select")) showLevel(select);
  };

  const opener = (path, text) => make("button", { type: "button", className: "quiet", textContent: text, onclick: () => open(path) });

  // A listing begins with its folders, so the first file ends the reading.
  const readFolders = async (path) => {
    const paths = [];
    let url = [picker.dataset.filesUrl, ...path.split("/").filter(Boolean).map(encodeURIComponent)].join("/");
    while (url) {
      const answer = await fetch(url, { headers: { "Ralnode-Refresh": "1" } });
      if (!answer.ok || answer.redirected) throw new Error(answer.statusText);
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      paths.push(...[...page.querySelectorAll("#list .file[data-kind=folder]")].map((each) => each.dataset.path));
      url = !page.querySelector("#list .file:not([data-kind=folder])") && page.querySelector("#list a[rel=next]")?.getAttribute("href");
    }
    return paths;
  };

  const open = async (path) => {
    const number = ++openCount;
    const paths = await readFolders(path).catch(() => null);
    if (number !== openCount) return;
    const names = path.split("/").filter(Boolean);
    crumbs.replaceChildren(opener("", "All files"), ...names.flatMap((name, at) => [" / ", opener(names.slice(0, at + 1).join("/"), name)]));
    const remark = make("li", { className: "dim", textContent: paths ? "There are no folders in here." : "This folder could not be read." });
    folderList.replaceChildren(...paths?.length ? paths.map((each) => row(each, opener(each, each.split("/").at(-1)))) : [remark]);
    if (number > 1) crumbs.lastChild.focus();
  };

  for (const list of Object.values(lists)) list.addEventListener("input", showChosen);
  picker.hidden = false;
  const typed = document.getElementById("typed-rights");
  typed.open = Boolean(typed.querySelector(".problem"));
  showChosen();
  open("").then(() => document.getElementById("problem")?.scrollIntoView({ block: "center" })); // the picker has pushed it down
})();
