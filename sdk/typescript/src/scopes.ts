import { randomBytes } from "node:crypto";
import { hashOf, isName, MAX_ID_BYTES } from "./values.js";

const MAX_LABEL_LENGTH = 64;

/** The open scopes of a client. The newest gives its suffix to all ids. */
export class Scopes {
  #suffixes: string[] = [];

  /** Opens a scope, and returns the function that ends it. */
  open(name: string): () => void {
    const label = name.slice(0, MAX_LABEL_LENGTH).replace(/[\p{Cc}\p{Cs}]/gu, " ");
    const suffix = `~${label && `${label}-`}${randomBytes(6).toString("hex")}`;
    this.#suffixes.push(suffix);
    return () => {
      this.#suffixes = this.#suffixes.filter((other) => other !== suffix);
    };
  }

  /** Returns the id that Spex gets. It is usable exactly if the given id is. */
  apply(id: string): string {
    const suffix = this.#suffixes.at(-1);
    if (!suffix || !isName(id, MAX_ID_BYTES)) return id;
    return isName(id + suffix, MAX_ID_BYTES) ? id + suffix : hashOf(id) + suffix;
  }
}
