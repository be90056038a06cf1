import type { Transport } from "./transport.js";

/** The fields of an instance that fail a test if they are set. */
const FAULTS = ["broken_rules", "overdue_rules", "unchecked_rules", "timed_out", "held", "lost", "order_unknown"];

interface History {
  instance: Record<string, unknown>;
  steps: { conformance: string; explanation: string }[];
}

/** Says what is wrong with an instance, or was not checked. */
export async function faultsOf(transport: Transport, namespace: string, id: string): Promise<string[]> {
  const path = `/v1/namespaces/${encodeURIComponent(namespace)}/instances/${encodeURIComponent(id)}`;
  try {
    const { instance, steps } = await transport.read<History>(`${path}/history?newest_first=true`);
    const isSet = (value: unknown): boolean => Boolean(Array.isArray(value) ? value.length : value);
    const fields = FAULTS.filter((field) => isSet(instance[field]));
    if (instance.conformance !== "ok") fields.unshift("conformance");
    if (fields.length === 0) return [];
    const explanations = steps.reverse().map((step) => step.explanation);
    return [...fields.map((field) => `${field}: ${instance[field]}`), ...explanations.filter(Boolean)];
  } catch (error) {
    return [(error as Error).message];
  }
}
