// Package models carries a model through its life, from the specification that is applied to the version that is
// retired, for a node of a cluster and for the manager in process.
//
// Service answers the requests: apply, import, seal, learn, review and read. Follower keeps a shard in step with the
// catalog, and Joint judges deviations together. Each lists what it needs in its fields, and leaves it to its owner when
// to call it. Judge computes the verdicts and comparisons of a node; the manager in process schedules its own.
//
// # Applying a file
//
// The node that takes the request decides which version becomes the newest (application.choose), and which instances follow it
// (Service.planMove). It moves them with ordinary migrations, so the state machines know nothing of this. The catalog's leader ends the
// rollouts that end by themselves (Service.FinishIfQuiet), and moves the instances that a rollout has left behind (Service.Sweep).
// Those in a removed state get a lazy migration, so that the old version judges no step after they have left it.
//
// # Versions of a model
//
//   - The node that takes the request compares the model with its specification, since that may take seconds. Its command
//     names the version that it compared, and is refused when the model has changed; then the node compares again.
//   - Shards get added transitions as a difference, and the whole model after a removal, which is rare. Differences that
//     remove would have to be kept for as long as any shard may be behind.
//   - Sealing loses no learned step: each shard logs that it learns no more and hands over what it has, and only then the
//     catalog publishes the model.
//   - Before a seal ends, a node looks for steps that the specification forbids. That search has limits that may change
//     between releases, so it runs outside of the state machines, and its result is logged.
//
// # What must hold
//
//   - A verdict does not depend on who computes it. A step that awaits one names the versions of the specification, the model
//     and the pending deviations at its place in the log. During a seal, it gets the versions that the seal ends with. The
//     first recorded verdict stands.
//   - Pending deviations are those with which the model stays equivalent, and later steps are judged with them too. Each shard
//     has its own set, in the order of its log, so all its replicas use the same one.
//   - A run violation is a proof that no model with this run is equivalent to the specification. It depends only on the
//     specification and on the actions of the instance.
//   - A model is never left half sealed. If a shard does not take part, the seal is given up.
//   - Once an acceptance for a sealed model has returned, the transition is ok on every shard. That lasts until an import
//     replaces the model, or until the acceptance expires, which it never does early.
//
// # Deviations together
//
// The catalog's leader judges the deviations of all shards together, after the responses, in the order in which they
// reached the catalog. That order makes the result independent of who leads, and decides which of several deviations is
// called joint. Rejected deviations count too. A finding is dropped when the model or the set of deviations has changed
// meanwhile. Only sealed models are judged so: a learning one would begin anew with every step.
//
// # Retiring a version
//
// A version of a specification is retired in two steps. The catalog marks it permanently; each shard drops it when
// nothing there refers to it, and reports that. A shard that never had the version notes that too, so that a node with an
// old catalog cannot bring it back. Tombstones count as uses, because the response to a retry needs the specification.
//
// All versions of a deleted specification are retired. With the last one, the catalog and the shards forget the specification.
package models
