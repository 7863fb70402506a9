// Keeps a status page up to date: fetches it again every few seconds and replaces the elements with data-live.
// Everything else stays as it is, such as the text in the search field, and so does the place on the page.
"use strict";

const IS_FOLLOWING = document.querySelector("[data-follow]") !== null;
const PERIOD_MS = IS_FOLLOWING ? 1000 : 5000;
let timer;
let latest = 0;

/** Where the focus is inside an element that is replaced; links are known by their target. */
function focusedLink() {
  const link = document.activeElement?.closest("[data-live] a");
  return link?.getAttribute("href");
}

function show(page) {
  const focused = focusedLink();
  for (const open of document.querySelectorAll("[data-live] details[id][open]")) {
    page.getElementById(open.id)?.setAttribute("open", "");
  }
  for (const old of document.querySelectorAll("[data-live]")) {
    const fresh = page.getElementById(old.id);
    if (fresh) {
      old.replaceChildren(...fresh.childNodes);
    }
  }
  if (focused) {
    document.querySelector(`[data-live] a[href="${CSS.escape(focused)}"]`)?.focus({ preventScroll: true });
  }
}

/** Whether an update would take away what somebody is reading or copying. */
function isInUse() {
  return document.getSelection()?.type === "Range" || document.querySelector("[data-follow] details[open]") !== null;
}

async function update() {
  clearTimeout(timer);
  const number = ++latest;
  if (!document.hidden && !isInUse()) {
    let isStale = false;
    try {
      const response = await fetch(location.href, { cache: "no-store" });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      // A later request may have been faster.
      if (number === latest && !isInUse()) {
        show(page);
      }
    } catch {
      isStale = true;
    }
    document.getElementById("stale").hidden = !isStale;
  }
  if (number === latest) {
    timer = setTimeout(update, PERIOD_MS);
  }
}

// Records stay as they are unless they are followed, and a search runs only when it is asked for.
if (document.querySelector("[data-live]")) {
  // The list follows what is typed or chosen, without the button.
  const form = document.querySelector("form[role=search]");
  form?.addEventListener("input", () => {
    history.replaceState(null, "", `?${new URLSearchParams(new FormData(form))}`);
    clearTimeout(timer);
    timer = setTimeout(update, 200);
  });
  document.addEventListener("visibilitychange", update);
  timer = setTimeout(update, PERIOD_MS);
}
