// Ranks the manual's sections for a query, and lists the best section of each page.
// MANUAL comes from extensions/search_sections.py. Stemmer, stopwords, splitQuery and Search are Sphinx's.
"use strict";

(() => {
  // How much a match counts in each field of a section: its text, its heading, the texts of the links
  // to it, and the glossary's terms whose definitions link to it.
  const FIELDS = { text: 1, heading: 1.2, links: 0.6, terms: 1 };
  // A page that keeps returning to the subject ranks above a page that mentions it once.
  const WHOLE_PAGE = 1;
  // Guides rank above tables, and both rank above the pages for developers.
  const FOLDERS = { operating: 1, programming: 0.8, reference: 0.75, man: 0.6 };
  const OTHER_FOLDERS = 0.4;
  // These are the usual constants of the ranking function BM25.
  const SATURATION = 1.2;
  const LENGTH_EFFECT = 0.75;

  const stemmer = new Stemmer();
  const stems = new Map();
  const stem = (word) => stems.get(word) ?? stems.set(word, stemmer.stemWord(word)).get(word);
  const words = (text) => splitQuery(text.toLowerCase()).map(stem);
  const ignored = new Set([...stopwords].map(stem));
  const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

  // A field is its stems, each between spaces, so that a phrase is a substring.
  const field = (texts) => {
    const parts = texts.map(words);
    return { stems: ` ${parts.map((part) => part.join(" ")).join(" | ")} `, size: parts.flat().length };
  };
  const count = ({ stems }, pattern) => {
    let found = 0;
    for (let at = stems.indexOf(pattern); at >= 0; at = stems.indexOf(pattern, at + 1)) found++;
    return found;
  };
  const saturated = (found, relativeSize = 1) =>
    found / (found + SATURATION * (1 - LENGTH_EFFECT + LENGTH_EFFECT * relativeSize));

  const pages = Object.entries(MANUAL).map(([name, sources]) => {
    const sections = sources.map((source) => ({
      source,
      ...Object.fromEntries(Object.keys(FIELDS).map((key) => [key, field([source[key]].flat())])),
    }));
    const fields = sections.flatMap((section) => Object.keys(FIELDS).map((key) => section[key]));
    const stems = fields.map((each) => each.stems).join("|");
    return { name, sections, stems, size: sum(fields.map((each) => each.size)) };
  });
  const total = sum(pages.map((page) => page.size));
  const usualPage = total / pages.length;
  const usualSection = total / sum(pages.map((page) => page.sections.length));

  const pagesWith = (pattern) => pages.filter((page) => page.stems.includes(pattern)).length;
  const rarity = (pattern) => Math.log(1 + pages.length / (1 + pagesWith(pattern)));

  const sectionScore = (section, pattern) =>
    sum(
      Object.entries(FIELDS).map(([key, weight]) => {
        const relativeSize = key === "text" ? Math.max(section.text.size / usualSection, 0.5) : 1;
        return weight * saturated(count(section[key], pattern), relativeSize);
      }),
    );

  const rank = (query) => {
    const asked = words(query);
    // A word that the manual does not have may be a part of one, as `qnet` is of `qnetd`.
    const required = asked
      .filter((word) => !ignored.has(word))
      .map((word) => (pagesWith(` ${word} `) ? ` ${word} ` : word));
    if (!required.length) return [];
    // Neighbouring words also count as a phrase. So do the parts of a key, which headings spell as words.
    const parts = words(query.replaceAll("_", " "));
    const pairs = parts
      .slice(1)
      .map((word, index) => [parts[index], word])
      .filter((pair) => !pair.every((word) => ignored.has(word)))
      .map((pair) => ` ${pair.join(" ")} `);
    const patterns = [...required, ...pairs].map((pattern) => [pattern, rarity(pattern)]);
    const weighted = (score) => sum(patterns.map(([pattern, weight]) => weight * score(pattern)));
    return pages
      .filter((page) => required.every((pattern) => page.stems.includes(pattern)))
      .map((page) => {
        const scores = page.sections.map((section) => weighted((pattern) => sectionScore(section, pattern)));
        const best = Math.max(...scores);
        const whole = weighted((pattern) => saturated(count(page, pattern), page.size / usualPage));
        const score = (best + WHOLE_PAGE * whole) * (FOLDERS[page.name.split("/")[0]] ?? OTHER_FOLDERS);
        const top = page.sections[0].source;
        const { heading, anchor } = page.sections[scores.indexOf(best)].source;
        const place = anchor === top.anchor ? [heading, ""] : [`${top.heading} > ${heading}`, `#${anchor}`];
        return [page.name, ...place, null, score, page.name, "text"];
      })
      .sort((one, other) => one[4] - other[4]);
  };

  // Sphinx shows the last result first. Its own results for Python objects follow the pages.
  const sphinxSearch = Search._performSearch;
  Search._performSearch = (query, ...terms) => [
    ...sphinxSearch(query, ...terms).filter((result) => result[6] === "object"),
    ...rank(query),
  ];
})();
