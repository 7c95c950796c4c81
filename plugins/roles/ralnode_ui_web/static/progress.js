// Shows how far a change is, if its answer takes a while. navigation.js announces each change with the promise of its end.
(() => {
  "use strict";
  const dialog = document.getElementById("sheet");
  const POLL_MS = 700;

  document.addEventListener("changebegin", async ({ detail: ended }) => {
    const card = Object.assign(document.createElement("div"), { className: "card working" });
    const text = Object.assign(document.createElement("span"), { textContent: "Working…" });
    const bar = document.createElement("progress");
    bar.setAttribute("aria-label", "Progress of the change");
    card.setAttribute("role", "status");
    card.append(text, bar);
    const isOver = ended.then(() => { card.remove(); return true; });
    while (!await Promise.race([isOver, new Promise((resolve) => { setTimeout(resolve, POLL_MS); })])) {
      (dialog.open ? dialog : document.querySelector(".trays")).append(card);
      const { done, total } = await fetch(dialog.dataset.progressUrl).then((answer) => answer.json()).catch(() => ({}));
      if (!(total > 1)) continue; // a single entry is one step, however large it is
      text.textContent = `${done.toLocaleString()} of ${total.toLocaleString()} done`;
      Object.assign(bar, { max: total, value: done });
    }
  });
})();
