// Reads the manual's site in headless Chromium, as files and without a server. TestManualSite builds the site.
// With SITE_SHOTS set, screenshots go to that directory.
import assert from "node:assert/strict";
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { fileURLToPath, pathToFileURL } from "node:url";
import { chromium } from "playwright-core";

const [executablePath, directory] = process.argv.slice(2);
const site = pathToFileURL(directory + "/").href;
const shots = process.env.SITE_SHOTS;
const browser = await chromium.launch({ executablePath, timeout: 120_000 });
const page = await (await browser.newContext({ viewport: { width: 1366, height: 900 } })).newPage();
page.setDefaultTimeout(60_000);

const problems = [];
page.on("pageerror", (error) => problems.push(`${page.url()}: ${error}`));
page.on("request", (r) => /^(file|data|blob):/.test(r.url()) || problems.push(`${page.url()} loads ${r.url()}`));
page.on("requestfailed", (r) => r.failure().errorText === "net::ERR_ABORTED" || problems.push(`${page.url()} cannot load ${r.url()}`));

// inspect parses a page, and returns its anchors, its links and any Markdown that was left as text.
const inspect = (path) =>
  page.evaluate(
    ([html, base]) => {
      const parsed = new DOMParser().parseFromString(html, "text/html");
      const all = (selector) => [...parsed.querySelectorAll(selector)];
      const url = (e) => new URL(e.getAttribute("href") ?? e.getAttribute("src"), base).href;
      const found = { ids: all("[id]").map((e) => e.id), links: all("a[href]").map(url), loads: all("[src], link[href]").map(url) };
      all("pre, code").forEach((e) => e.replaceWith("code"));
      const markup = /```|\|---|\]\(|\n *(-|\d+\.) /;
      return { ...found, leftovers: all("article p").map((e) => e.textContent).filter((text) => markup.test(text)) };
    },
    [readFileSync(`${directory}/${path}`, "utf8"), site + path],
  );

const pages = new Map();
for (const path of readdirSync(directory, { recursive: true })) {
  // A server shows 404.html at any path, so its links are absolute.
  if (path.endsWith(".html") && path !== "404.html") pages.set(site + path, await inspect(path));
}
assert.ok(pages.has(site + "docs/operate/troubleshooting.html"), "a page is not at its path in the repository");
for (const [url, { links, loads, leftovers }] of pages) {
  for (const link of [...links.filter((l) => l.startsWith("file:")), ...loads]) {
    const [target, anchor] = link.split("#");
    const exists = target.startsWith(site) && existsSync(fileURLToPath(target));
    if (!exists || (anchor && !pages.get(target)?.ids.includes(decodeURIComponent(anchor)))) problems.push(`${url}: broken link ${link}`);
  }
  for (const text of leftovers) problems.push(`${url} shows Markdown as text: ${text}`);
}

const listed = [...readFileSync(`${directory}/llms.txt`, "utf8").matchAll(/\]\(([^)]+)\)/g)].map((m) => m[1]);
for (const path of listed) assert.match(readFileSync(`${directory}/${path}`, "utf8"), /^# /m, `${path} is not Markdown`);
for (const path of readdirSync(`${directory}/docs`, { recursive: true })) {
  if (/(?<!README)\.md$/.test(path) && !listed.includes("docs/" + path)) problems.push(`llms.txt lacks docs/${path}`);
}

// Each query must have its page among the first three results.
const searches = {
  "how do I restore a backup": "docs/operate/backup.html",
  WORKSPACE_BUSY: "docs/reference/errors.html",
  "subordinate UIDs": "docs/guides/instances.html",
  "--concurrent": "docs/guides/long-jobs.html",
  "requirements.txt": "docs/guides/dependency-files.html",
  min_free: "docs/operate/disk-space.html",
  "-8020": "docs/operate/troubleshooting.html",
  "bash: argument list too long": "docs/operate/troubleshooting.html",
  教程: "README.zh-CN.html",
};
await page.goto(site + "docs/start/install.html");
await page.locator(".md-search__input").click();
const status = (text) => page.locator(".md-search-result__meta", { hasText: text }).waitFor();
const results = page.locator(".md-search-result__item > a:first-child");
for (const [query, wanted] of Object.entries(searches)) {
  await page.keyboard.press("Control+a");
  await page.keyboard.press("Delete");
  await status("Type to start");
  await page.keyboard.insertText(query);
  await page.keyboard.press("End"); // the theme searches when a key is released
  await status("matching");
  const urls = await results.evaluateAll((links) => links.slice(0, 3).map((a) => a.href));
  const found = urls.map((url) => url.replace(site, "").replace(/[?#].*/, ""));
  if (!found.includes(wanted)) problems.push(`the search for ${query} finds ${found.join(", ") || "nothing"}, not ${wanted}`);
  if (shots) await page.screenshot({ path: `${shots}/search-${query.replace(/\W/g, "_")}.png` });
}
await results.first().click();
await page.waitForURL((url) => url.href.startsWith(site + "README.zh-CN.html"));

for (const path of ["index", "README.zh-CN", "docs/start/evaluation", "docs/guides/docker", "docs/operate/troubleshooting"]) {
  for (const width of [1366, 360]) {
    await page.setViewportSize({ width, height: 900 });
    await page.goto(`${site}${path}.html`);
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) problems.push(`${path} is wider than ${width} pixels`);
    if (shots) await page.screenshot({ path: `${shots}/${path.replace(/.*\//, "")}-${width}.png` });
  }
}

await browser.close();
assert.deepEqual(problems, []);
