// A value on several lines: as text, indented JSON, hex or a picture, with marks where it differs from others.

import { toArray, toHex } from "./bytes.js";
import { differences } from "./diff.js";
import { fill, h } from "./dom.js";
import { indented } from "./json.js";
import { cutTag, showLines, slice, tag } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Run } from "./diff.js" */

const BLOCK_CHARACTERS_MAX = 4000;
/** Browsers stall on much more. */
export const WHOLE_CHARACTERS_MAX = 256 * 1024;
/** How much equal text stays on each side of a difference in a long value. */
const CONTEXT_CHARACTERS = 80;
const PICTURE_SIDE_PIXELS_MAX = 2000;

/**
 * The text that is shown and compared. It ends just beyond the limit, so that a block knows of the cut.
 * @param {Bytes} bytes
 */
function textOf(bytes) {
  const text = typeof bytes === "string" ? indented(bytes) : toHex(toArray(bytes).subarray(0, WHOLE_CHARACTERS_MAX / 2));
  return slice(text, 0, WHOLE_CHARACTERS_MAX + 2);
}

/** @param {Bytes} bytes */
export function exceedsBlock(bytes) {
  return textOf(bytes).length > BLOCK_CHARACTERS_MAX;
}

/** @param {Bytes[]} values */
export function compared(values) {
  return differences(values.map(textOf));
}

/**
 * Leaves out equal text if a difference might otherwise find no room.
 * @param {Bytes} bytes
 * @param {Run[]} runs
 * @param {number} room in characters
 */
function showRuns(bytes, runs, room) {
  const block = h("pre", { tabindex: 0 }, bytes === "" && tag("empty"));
  if (typeof bytes !== "string") block.append(tag("hex"), " ");
  const length = runs.reduce((sum, { text }) => sum + text.length, 0);
  const folds = runs.length > 1 && length > room;
  for (const { text, differs } of runs) {
    if (folds && !differs && text.length > 3 * CONTEXT_CHARACTERS) {
      block.append(showLines(slice(text, 0, CONTEXT_CHARACTERS)), tag("… same"), showLines(slice(text, -CONTEXT_CHARACTERS)));
      room -= 2 * CONTEXT_CHARACTERS;
    } else {
      const lines = showLines(slice(text, 0, room));
      block.append(differs ? h("mark", {}, lines) : lines);
      room -= text.length;
    }
    if (room < 0) break;
  }
  if (room < 0 || length > WHOLE_CHARACTERS_MAX) block.append(cutTag(bytes));
  return block;
}

/**
 * Fails unless the bytes are an image. A canvas needs no URL, so the policy need not allow `blob:` or `data:`.
 * @param {Bytes} bytes
 */
async function picture(bytes) {
  const image = await createImageBitmap(new Blob([toArray(bytes)]));
  const scale = Math.min(1, PICTURE_SIDE_PIXELS_MAX / Math.max(image.width, image.height));
  const [width, height] = [image.width, image.height].map((side) => Math.ceil(side * scale));
  const label = `Image of ${image.width} × ${image.height} pixels`;
  const canvas = h("canvas", { width, height, role: "img", "aria-label": label, title: label });
  canvas.getContext("2d")?.drawImage(image, 0, 0, width, height);
  image.close();
  return canvas;
}

/**
 * @param {Bytes} bytes
 * @param {{runs?: Run[], room?: number}} options the runs are those of `compared`
 */
export function showBlock(bytes, { runs = compared([bytes])[0], room = BLOCK_CHARACTERS_MAX } = {}) {
  const node = h("div", {}, showRuns(bytes, runs, room));
  if (typeof bytes !== "string") picture(bytes).then((canvas) => fill(node, canvas), () => {});
  return node;
}
