// Search excerpts are fetched from the pages, which browsers forbid when the site is opened from disk.
if (location.protocol === "file:") DOCUMENTATION_OPTIONS.SHOW_SEARCH_SUMMARY = false;

// Sphinx's search reads these weights. Its defaults rank Python names first, so a search for "broker" or "leader"
// would list attributes above the guides.
const BACKGROUND_PAGES = /^(CHANGELOG|CONTRIBUTING|tests\/README|docs\/(README|testing|json))$/;
var Scorer = {
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
  objNameMatch: 11,
  objPartialMatch: 3,
  objPrio: {},
  objPrioDefault: 0,
  score([page, , , , score, , kind]) {
    if (BACKGROUND_PAGES.test(page)) return score / 2;
    return kind === "title" ? score + 8 : score; // a link to the matching section beats a link to a whole page
  },
};
