// Improves a listing for owners and visitors: ranges, a count of the selection, keys and swipes.
// Selecting, sorting and all actions also work without it.
(() => {
  "use strict";
  const form = () => document.getElementById("picked");
  const boxes = () => [...document.querySelectorAll("#list input[name=pick]")];
  const allBox = () => document.querySelector("#list input[name=all]"); // its value counts the entries of all pages
  const isOnePage = () => boxes().length === Number(allBox().value);
  let anchor = ""; // the value of the box that was clicked last, at which a range begins

  const showCount = () => {
    const all = allBox();
    if (!all) return;
    const ticked = boxes().filter((box) => box.checked).length;
    all.checked = ticked === boxes().length && (all.checked || isOnePage());
    all.indeterminate = ticked > 0 && !all.checked;
    const where = isOnePage() ? "" : all.checked ? " on all pages" : " on this page";
    form().classList.toggle("is-single", ticked === 1);
    form().querySelector("[role=status]").textContent = `${(all.checked ? Number(all.value) : ticked).toLocaleString("en")} selected${where}`;
  };

  const tickAll = (isTicked) => {
    for (const box of [allBox(), ...boxes()]) box.checked = isTicked;
    anchor = "";
    showCount();
  };

  const tick = (box, isRange) => {
    const all = boxes();
    const [from, to] = [all.findIndex((each) => each.value === anchor), all.indexOf(box)].sort((a, b) => a - b);
    if (isRange && from >= 0) for (const each of all.slice(from, to + 1)) each.checked = box.checked;
    anchor = box.value;
    showCount();
  };

  const closeMenus = (except) => {
    for (const menu of document.querySelectorAll(".toolbar > details[open]")) menu.open = menu.contains(except);
  };

  document.addEventListener("click", (event) => {
    const { target, shiftKey } = event;
    const box = target.closest("#list .file")?.querySelector("input");
    closeMenus(target);
    if (target === allBox()) tickAll(target.checked);
    else if (target === box) tick(box, shiftKey);
    else if (box && shiftKey && anchor) { // a range may end anywhere on a row or picture
      event.preventDefault();
      getSelection().removeAllRanges();
      box.checked = !box.checked;
      tick(box, true);
    }
  });

  const turn = (rel) => document.querySelector(`.turn a[rel=${rel}]`)?.click();
  const movesSideways = (target) => target.closest("input, select, video, audio, pre");

  document.addEventListener("keydown", (event) => {
    if (document.querySelector("dialog[open]")) return;
    if (event.key === "Escape") {
      closeMenus(null);
      form()?.reset();
    }
    const rel = { ArrowLeft: "prev", ArrowRight: "next" }[event.key];
    if (!rel || event.altKey || event.ctrlKey || event.metaKey || movesSideways(event.target)) return;
    turn(rel);
  });

  const SWIPE_PIXELS_MIN = 60;
  const EDGE_PIXELS = 24; // a swipe from the screen's edge belongs to the browser
  let swipeStart = null;
  document.addEventListener("touchstart", ({ touches, target }) => {
    const { clientX, clientY } = touches[0];
    const isAtEdge = Math.min(clientX, innerWidth - clientX) < EDGE_PIXELS;
    const isZooming = touches.length > 1 || visualViewport.scale > 1.01;
    swipeStart = isAtEdge || isZooming || movesSideways(target) ? null : { clientX, clientY };
  }, { passive: true });
  document.addEventListener("touchend", ({ changedTouches }) => {
    if (!swipeStart || !getSelection().isCollapsed) return;
    const right = changedTouches[0].clientX - swipeStart.clientX;
    const down = changedTouches[0].clientY - swipeStart.clientY;
    if (Math.abs(right) >= Math.max(SWIPE_PIXELS_MIN, 2 * Math.abs(down))) turn(right > 0 ? "prev" : "next");
  });

  document.addEventListener("reset", ({ target }) => { if (target === form() && allBox()) tickAll(false); });
  document.addEventListener("formdata", ({ target, formData }) => { // one field keeps the address short
    if (target !== form()) return;
    if (isOnePage()) formData.delete("all");
    if (formData.has("all")) formData.delete("pick");
    else formData.set("pick", formData.getAll("pick").join("."));
  });
  document.addEventListener("toggle", ({ target }) => {
    if (target.open && target.matches(".toolbar details")) target.querySelector(":scope > form input:not([type=hidden])")?.focus();
  }, { capture: true });

  // "Replace" stays ticked through other orders, pages and searches, until the visitor leaves the folder.
  const replaceBox = () => document.querySelector("#add [name=replace]");
  let replacesIn = null;
  document.addEventListener("change", ({ target }) => {
    if (target === replaceBox()) replacesIn = target.checked ? location.pathname : null;
  });
  document.addEventListener("viewchange", () => {
    if (location.pathname !== replacesIn) replacesIn = null;
    else if (replaceBox()) replaceBox().checked = true;
  });

  window.addEventListener("pageshow", showCount); // going back restores the ticks
  document.addEventListener("listchange", showCount);
  document.addEventListener("viewchange", () => { anchor = ""; });
})();
