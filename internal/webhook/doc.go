// Package webhook tells a receiver over HTTP about deviations, rules and timeouts. One node of a cluster sends: the
// leader of the catalog. It keeps there what it has told, so that the next leader continues.
//
// The leader of the catalog sends, and nobody else: there is one at a time, and every node can read the reports of all
// shards. If the leader of each shard sent, a deviation that all shards have would be notified as often as there are
// shards.
//
// The state of the sender is a note in the catalog: the cursor of its watch, and for each topic what was sent. A
// message gets its number there before it is sent. So the next leader repeats what was not delivered under the same id,
// and counts what happened meanwhile. The note is bounded: a sender that falls behind has larger counts, not more
// messages. Counts alone are written every ten seconds; after a failover they are read from the reports again.
//
// A finding that a late step can withdraw counts only once it has settled; see settling.go. Refused and dropped steps
// come from the list of deviations; see losses.go. A stopped relay is told in place of the findings that wait for it;
// see outages.go.
//
// The address and the secrets are settings of the nodes, not of the cluster: otherwise everybody with the role operator
// could let the nodes call any address.
package webhook
