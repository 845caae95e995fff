// Finds the words in which some texts differ.

/** @typedef {{text: string, differs: boolean}} Run */

/** Joiners and the parts of an emoji stay in their word. */
const WORD = /(?:[\p{L}\p{N}\p{M}\p{Extended_Pictographic}\p{Emoji_Component}]|\p{Join_Control})+| +|[^]/gu;
const EDITS_MAX = 400;

/**
 * For each of `words`, whether it is in a longest common subsequence with `others`, by Myers' algorithm. If that would
 * take long, whether `others` has it anywhere.
 * @param {string[]} words
 * @param {string[]} others
 */
function shared(words, others) {
  /** @typedef {{start: number, end: number, before?: Path}} Path its last stretch of shared words */
  /** @type {Path[]} the furthest path on each diagonal */
  let paths = [];
  for (let edits = 0; edits <= EDITS_MAX; edits++) {
    const shorter = paths;
    paths = [];
    for (let dropped = 0; dropped <= edits; dropped++) {
      const drops = dropped > 0 && (dropped === edits || shorter[dropped - 1].end >= shorter[dropped].end);
      const before = shorter[drops ? dropped - 1 : dropped];
      const start = (before?.end ?? 0) + Number(drops);
      const shift = edits - 2 * dropped;
      let end = start;
      while (end < words.length && words[end] === others[end + shift]) end++;
      paths.push({ start, end, before });
      if (end < words.length || end + shift < others.length) continue;
      const result = words.map(() => false);
      for (let path = paths.at(-1); path; path = path.before) result.fill(true, path.start, path.end);
      return result;
    }
  }
  const known = new Set(others);
  return words.map((word) => known.has(word));
}

/**
 * Splits each text into what all texts have, and the rest.
 * @param {string[]} texts
 * @returns {Run[][]}
 */
export function differences(texts) {
  if (texts.length < 2) return texts.map((text) => [{ text, differs: false }]);
  const lists = texts.map((text) => [...(text.match(WORD) ?? [])]);
  const common = lists.reduce((words, others) => shared(words, others).flatMap((is, i) => (is ? [words[i]] : [])));
  return lists.map((words) => {
    /** @type {Run[]} */
    const runs = [];
    shared(words, common).forEach((is, i) => {
      const last = runs.at(-1);
      if (last?.differs === !is) last.text += words[i];
      else runs.push({ text: words[i], differs: !is });
    });
    return runs;
  });
}
