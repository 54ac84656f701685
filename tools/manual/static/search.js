// The search page. tools/manual/search.py writes INDEX, and Sphinx provides Stemmer.
// The ranking mirrors quorate/cli/terminal/manual_search.py, which explains it.
"use strict";

const MAX_RESULTS = 30;
const EXCERPT_WORDS = 32;
const NAME = new RegExp(INDEX.namePattern, "g");
const WORD = new RegExp(INDEX.wordPattern, "g");
const SPELLINGS = INDEX.spellings.map(([pattern, spelling]) => [new RegExp(`\\b(?:${pattern})\\b`, "gi"), spelling]);
const stemmer = new Stemmer();
// A query may have a word such as "constructor".
for (const table of [INDEX.weights, INDEX.synonyms, INDEX.stems]) Object.setPrototypeOf(table, null);

function stems(text) {
  for (const [pattern, spelling] of SPELLINGS) text = text.replace(pattern, spelling);
  return (text.match(NAME) ?? [])
    .map((name) => name.replace(/([a-z])Exception$/, "$1").match(WORD).map((part) => part.toLowerCase()))
    .flatMap((parts) => [...parts, parts.join("")])
    .filter((token) => !INDEX.stopWords.includes(token))
    .map((token) => INDEX.stems[token] ?? stemmer.stemWord(token));
}

function matchesOf(key) {
  const matches = { ...INDEX.weights[key] };
  const completions = key in INDEX.weights ? [] : Object.keys(INDEX.weights).filter((other) => other.startsWith(key));
  for (const other of INDEX.synonyms[key] ?? completions) {
    for (const [number, weight] of Object.entries(INDEX.weights[other] ?? {})) {
      matches[number] = Math.max(matches[number] ?? 0, INDEX.inexactWeight * weight);
    }
  }
  return Object.entries(matches);
}

const phraseOf = (text) => text.toLowerCase().replace(/[^a-z0-9]+/g, " ").trim();

function search(query) {
  const scores = {};
  const matched = {};
  const keys = new Set(stems(query));
  for (const key of keys) {
    const matches = matchesOf(key);
    const rarity = Math.log(1 + INDEX.entries.length / (1 + matches.length));
    for (const [number, weight] of matches) {
      scores[number] = (scores[number] ?? 0) + rarity * weight;
      matched[number] = (matched[number] ?? 0) + rarity;
    }
  }
  const phrase = phraseOf(query);
  for (const number in scores) {
    const entry = INDEX.entries[number];
    const isQuoted = phrase.includes(" ") && phraseOf(`${entry.title} ${entry.text}`).includes(phrase);
    scores[number] *= matched[number] * (isQuoted ? INDEX.phraseWeight : 1);
  }
  for (const [names, numbers] of INDEX.optionalParts) {
    if (names.some((name) => keys.has(name))) continue;
    for (const number of numbers.filter((number) => number in scores)) {
      if (!INDEX.entries[number].title.split(", ").includes(query.trim())) scores[number] *= INDEX.unnamedPartWeight;
    }
  }
  const best = new Map();
  for (const number of Object.keys(scores).sort((a, b) => scores[b] - scores[a] || a - b)) {
    const entry = INDEX.entries[number];
    if (!best.has(entry.link)) best.set(entry.link, entry);
  }
  return [...best.values()];
}

function excerpt(entry, keys) {
  const inTitle = stems(entry.title);
  const wanted = keys.filter((key) => !inTitle.includes(key));
  const sentences = entry.text.split(". ");
  const counts = sentences.map(stems).map((present) => wanted.filter((key) => present.includes(key)).length);
  const words = sentences.slice(counts.indexOf(Math.max(...counts))).join(". ").split(" ");
  return words.length > EXCERPT_WORDS ? [...words.slice(0, EXCERPT_WORDS), "…"] : words;
}

function element(tag, ...children) {
  const created = document.createElement(tag);
  created.append(...children);
  return created;
}

function resultItem(entry, keys) {
  const link = element("a", entry.title);
  // manual.js scrolls to the row.
  link.href = entry.is_row ? entry.link.replace("#", `?row=${encodeURIComponent(entry.title)}#`) : entry.link;
  const emphasize = (word) => (stems(word).some((key) => keys.includes(key)) ? element("b", word) : word);
  const text = excerpt(entry, keys).flatMap((word) => [emphasize(word), " "]);
  return element("li", link, element("small", entry.parents.join(" › ")), element("p", ...text));
}

function showResults(query) {
  const keys = [...new Set(stems(query))];
  const results = search(query).slice(0, MAX_RESULTS);
  document.getElementById("results").replaceChildren(...results.map((entry) => resultItem(entry, keys)));
  const status = results.length ? `Best matches for “${query}”:` : `No section matches “${query}”. Try other words.`;
  document.getElementById("search-status").textContent = query.trim() ? status : "";
}

const input = document.getElementById("query");
input.value = new URLSearchParams(location.search).get("q") ?? "";
input.addEventListener("input", () => {
  showResults(input.value);
  history.replaceState(null, "", `?${new URLSearchParams({ q: input.value })}`);
});
showResults(input.value);
