// The arguments and results of queries.

import type { Condition } from "./conditions.js";
import { encodeName } from "./values.js";
import { checkOptions } from "./writes.js";

export type Where = Condition | readonly Condition[];

export interface QueryOptions {
  /** Names fields, such as "address.city" or ["address", "city"]. */
  sort?: string | readonly (string | readonly string[])[];
  reverse?: boolean;
  /** The default is 100. */
  limit?: number;
  /** The `next` of an earlier page. */
  after?: string | null;
  /** Also counts all matches. */
  count?: boolean;
}

export interface Page<T> {
  readonly items: T[];
  /** Pass it as `after` to get the following page, unless it is null. */
  readonly next: string | null;
  /** The number of all matches, if the query has asked for it. */
  readonly count: number | null;
  /** False if a live query already knows of later changes. */
  readonly caughtUp: boolean;
}

/** The members of a query's JSON that are the same for all its pages. */
export function queryMembers(where: Where, { sort = [], reverse = false, ...unknown }: QueryOptions): string {
  checkOptions(unknown);
  const checks = [where].flat().map((condition) => condition.json);
  if (!checks.every(Boolean)) throw new TypeError("a query takes only conditions that field() has made");
  const fields = [sort].flat().map((it) => (typeof it === "string" ? encodeName(it) : `[${it.map(encodeName)}]`));
  return `"where":[${checks}],"sort":[${fields}],"reverse":${JSON.stringify(reverse)}`;
}
