// Package drill checks whether a cluster keeps its promises while nodes and
// services fail.
//
// A Workload is a number of clients. They begin, move, read, list and delete
// instances of a specification of their own, through the same client package as
// every other program. They record each call: when they made it, when the answer
// came, and what it contained. When the workload has ended and the cluster is whole
// again, Final reads the final state of the instances, and Check compares it with
// the recorded calls:
//
//	w, err := drill.NewWorkload(drill.Config{Addresses: addresses})
//	h, err := w.Run(ctx)      // meanwhile, Inject or a person breaks the cluster, or Split grows it
//	final, err := w.Final(ctx)
//	verdict := drill.Check(h, final)
//
// Check uses Porcupine to search for a linearization of the calls on each instance.
// An instance counts as broken if the search finds neither a linearization nor a
// proof that there is none. Check also checks invariants, which state more plainly
// what is wrong. The constants Check... name all checks. Every check uses only what
// the clients received.
//
// Outages returns, for each fault, how long no write to a shard was acknowledged.
package drill
