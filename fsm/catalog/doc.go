// Package catalog is the replicated state machine for what the whole cluster must agree on: its identity and settings, the nodes, the
// placement of replicas, the specifications with their models, triage, tokens and their holders, the last backup, and how far sources have
// read. It judges no step, and stores no instance. Every node has a replica. Package machine has the rules that it keeps.
//
// The catalog calls no shard. The leader of each shard reads it, and proposes the differences to its own log. What a shard has found out
// comes back in the command ReportShard, which may be repeated.
//
// # Terms
//
//   - A specification has numbered versions. To introduce a definition makes it the one that new instances get. The catalog retires an old
//     version in two steps: it flags the version, and removes it when every shard has dropped it.
//   - A rollout version allows the transitions of both the old and the new version, for the time of a deployment.
//   - Each version has a model, the set of transitions that instances are known to take. Its mode is absent, learning, sealing or sealed. A
//     learning model gains the transitions that shards report. A seal ends that, once every shard has acknowledged the mode's revision and
//     the catalog's leader has checked the result. A step that a sealed model lacks deviates, and a person may review its transition:
//     accept it into the model, or reject it.
//   - Deviations that are harmless one by one may violate the specification together. No shard sees them all, so the catalog's leader makes
//     this joint judgement. The pending deviations are the ones that it has found harmless so far.
//   - A memo is the state that a source's connector keeps here. A note is the state of a task of the catalog's leader.
//   - A slot is one of 16,384 hash values of identifiers. A split gives the upper slots of a parent shard to a new child shard.
//   - An erasure removes instances and every mention of them, as for a request under data protection law.
//
// Some names are terse: [Placing] is the settings for the placement of replicas, [Layout] the slots of each shard, [Cluster] the
// cluster's identity and settings, and [JointTask] the deviations that await a joint judgement.
package catalog
