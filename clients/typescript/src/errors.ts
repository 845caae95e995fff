// The errors that the library throws, besides TypeError and RangeError for invalid arguments.

/** The base class. `code` is the server's error code, `unreachable` or `no_response`, or a code of this library. */
export class OmbakError extends Error {
  override name = "OmbakError";
  /** The position of the write that made a transaction fail. */
  entry?: number;
  /** @internal What the server knows about the write. */
  outcome?: string;

  constructor(
    message: string,
    readonly code: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** The request has failed. This call wrote nothing, and none of its attempts can take effect later. */
export class NotApplied extends OmbakError {
  override name = "NotApplied";
}

/** A condition in `require` did not hold, or a map has changed since the context of a `put` was read. */
export class ConditionFailed extends NotApplied {
  override name = "ConditionFailed";
}

/** No server has served the request within the time limit. */
export class Unavailable extends NotApplied {
  override name = "Unavailable";
}

/**
 * The write may have been applied. To apply it exactly once, repeat it with `idempotencyKey`. If `code` is `conflict`,
 * read the object instead.
 */
export class OutcomeUnknown extends OmbakError {
  override name = "OutcomeUnknown";

  constructor(
    cause: OmbakError,
    readonly idempotencyKey?: string,
  ) {
    super(`the write may have been applied: ${cause.message}`, cause.code, { cause });
  }
}

/** Some writes of a batch have failed. `errors` has an entry for each write, which is null if it was applied. */
export class BatchError extends OmbakError {
  override name = "BatchError";

  constructor(
    message: string,
    readonly errors: (OmbakError | null)[],
  ) {
    super(message, "batch");
  }
}

/** A change feed cannot continue without missing changes. Discard your copy, and start again without a token. */
export class FeedGap extends OmbakError {
  override name = "FeedGap";
}

/** A plain object has several concurrent values. Read `siblings`, and put one value with the object as context. */
export class SiblingsError extends OmbakError {
  override name = "SiblingsError";
}
