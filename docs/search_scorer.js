// Sphinx's default weights, except that the pages for users rank above the pages for developers.
var Scorer = {
  score: ([page, , , , score]) => (/^(internals|protocol)\//.test(page) ? score - 12 : score),
  objNameMatch: 11,
  objPartialMatch: 6,
  objPrio: { 0: 15, 1: 5, 2: -5 },
  objPrioDefault: 0,
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
};
