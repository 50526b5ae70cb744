// Optional behaviour: every page also works without scripts.
"use strict";

const refreshEvery = 5000; // milliseconds
const maxLogPieces = 2000;
const maxLogLength = 1 << 20; // characters

document.addEventListener("submit", (event) => {
  const question = event.target.dataset.confirm;
  if (question && !confirm(question)) event.preventDefault();
});

// refresh replaces the changing part of the page, unless the visitor is using it.
async function refresh() {
  const part = document.querySelector("[data-refresh]");
  const inUse = () => part.contains(document.activeElement) || !getSelection().isCollapsed;
  if (!part || document.hidden || inUse()) return;
  const stale = document.getElementById("stale");
  try {
    const response = await fetch(location.href);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    const fresh = page.querySelector("[data-refresh]");
    if (response.ok && !fresh) location.reload(); // the session or the execution has ended
    stale.hidden = response.ok;
    if (!fresh || inUse()) return;
    const offsets = [...part.querySelectorAll(".scroll")].map((table) => table.scrollLeft);
    part.replaceWith(fresh);
    fresh.querySelectorAll(".scroll").forEach((table, i) => (table.scrollLeft = offsets[i] ?? 0));
  } catch {
    stale.hidden = false;
  }
}

// follow shows a running execution's output. Each connection starts with the current tail.
function follow(log) {
  const events = new EventSource(log.dataset.follow);
  const pending = document.createTextNode("");
  let length = 0;
  events.onopen = () => {
    log.replaceChildren(pending);
    length = 0;
  };
  events.onerror = () => {
    if (events.readyState === EventSource.CLOSED) setTimeout(follow, refreshEvery, log);
  };
  events.onmessage = (event) => {
    const update = JSON.parse(event.data);
    const atEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 40;
    if (update.final) pending.before(update.final);
    pending.data = update.pending;
    length += update.final.length;
    while (log.childNodes.length > 2 && (length > maxLogLength || log.childNodes.length > maxLogPieces)) {
      length -= log.firstChild.length;
      log.firstChild.remove();
    }
    if (atEnd) log.scrollTop = log.scrollHeight;
    if (update.end) {
      events.close();
      location.reload();
    }
  };
}

async function keepRefreshing() {
  await refresh();
  setTimeout(keepRefreshing, refreshEvery);
}

const log = document.getElementById("log");
if (log) log.scrollTop = log.scrollHeight;
if (log?.dataset.follow) follow(log);
setTimeout(keepRefreshing, refreshEvery);
