// Searches MkDocs' index for sections that contain every word. Parts of words count, so that
// "failure_timeout" finds pgquorum.failure_timeout.
"use strict";
const MAX_RESULTS = 40;
const [query, results, page] = ["query", "results", "page"].map((id) => document.getElementById(id));
const root = document.body.dataset.root;
let sections = null;

const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

// Called by search/search_index.js.
function useIndex(index) {
  const titles = new Map(index.docs.map((entry) => [entry.location, entry.title]));
  sections = index.docs.filter((entry) => entry.location.includes("#")).map((entry) => {
    const pageTitle = titles.get(entry.location.split("#")[0]);
    const title = pageTitle === entry.title ? pageTitle : `${pageTitle} › ${entry.title}`;
    const forUsers = /^docs\/(?!design|internals|conformance)/.test(entry.location);
    return {...entry, title, lowerTitle: title.toLowerCase(), lowerText: entry.text.toLowerCase(), weight: forUsers ? 4 : 1};
  });
  show();
}

function score(section, words) {
  const hits = words.map((word) => 10 * section.lowerTitle.includes(word) + section.lowerText.split(word, 6).length - 1);
  return hits.includes(0) ? 0 : section.weight * hits.reduce((a, b) => a + b);
}

function show() {
  const words = query.value.toLowerCase().split(/\s+/).filter(Boolean);
  page.hidden = sections !== null && words.length > 0;
  results.hidden = !page.hidden;
  if (results.hidden) return;
  const found = sections.map((section) => [score(section, words), section]).filter(([points]) => points > 0);
  results.replaceChildren(element("h1", {textContent: `Sections found: ${found.length}`}));
  for (const [, section] of found.sort((a, b) => b[0] - a[0]).slice(0, MAX_RESULTS)) {
    const start = section.text.lastIndexOf(" ", section.lowerText.indexOf(words[0]) - 80) + 1;
    results.appendChild(element("p")).append(
      element("a", {href: `${root}/${section.location}`, textContent: section.title}),
      element("small", {textContent: `${section.text.slice(start, start + 240)} …`}));
  }
  scrollTo(0, 0);
}

query.addEventListener("focus", () => document.head.append(element("script", {src: `${root}/search/search_index.js`})), {once: true});
query.addEventListener("input", show);
// A link to a section of this page loads nothing, so the results must make way.
document.addEventListener("click", (event) => {
  if (event.target.closest("a") && !event.ctrlKey && !event.metaKey) {
    query.value = "";
    show();
  }
});
