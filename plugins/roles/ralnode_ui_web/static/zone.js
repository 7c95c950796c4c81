// Tells the machine this browser's time zone, in which it then shows and reads all times. Without it, times have a label.
(() => {
  "use strict";
  const script = document.currentScript;
  const offsetMinutes = -new Date().getTimezoneOffset();
  const cookie = `ralnode-zone=${Intl.DateTimeFormat().resolvedOptions().timeZone ?? ""}|${offsetMinutes}`;
  const isStored = () => document.cookie.split("; ").includes(cookie);
  const wasStored = isStored();
  document.cookie = `${cookie}; Path=${new URL("..", script.src).pathname}; Max-Age=31536000; SameSite=Lax`;

  // The first page was made without the cookie. It is loaded again, unless that would lose something that is shown only once.
  const isShifted = Number(script.dataset.offsetMinutes) !== offsetMinutes;
  const isShownOnce = document.querySelector(".secret, .flashes, .problem:not([hidden])");
  if (isShifted && !wasStored && isStored() && !isShownOnce) location.reload();
})();
