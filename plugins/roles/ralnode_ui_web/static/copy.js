// Puts a Copy button after each link, code and secret, also in content that another script brings in.
(() => {
  "use strict";
  const REPORT_MS = 3000;
  const secrets = document.getElementsByClassName("secret");

  // Over plain HTTP a browser has no navigator.clipboard, but it still copies the selection.
  const copy = async (secret) => {
    getSelection().selectAllChildren(secret);
    if (document.execCommand("copy")) return "Copied";
    try {
      await navigator.clipboard.writeText(secret.textContent);
      return "Copied";
    } catch {
      return "Copy by hand";
    }
  };

  const addButtons = () => {
    for (const secret of secrets) {
      if (secret.nextElementSibling?.matches(".copy")) continue;
      const button = Object.assign(document.createElement("button"), { type: "button", className: "tool copy", textContent: "Copy" });
      button.setAttribute("aria-live", "polite");
      button.addEventListener("click", async () => {
        button.textContent = await copy(secret);
        setTimeout(() => { button.textContent = "Copy"; }, REPORT_MS);
      });
      secret.after(button);
    }
  };

  addButtons();
  new MutationObserver(addButtons).observe(document.body, { childList: true, subtree: true });
})();
