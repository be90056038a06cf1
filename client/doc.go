// Package client is the Go SDK of Spex: it records the steps of workflow instances in a
// cluster, and reads instances, verdicts and models back.
//
// A specification states what the instances of a program may do. The program stores it with
// ApplyYAML, begins instances with Init, and reports their steps with Transition.
//
// A Client needs the addresses of some nodes. It learns which node leads each shard, and sends
// steps on one stream to each leader. Other calls go to one node, which forwards them. When a
// node fails or hangs, the client continues with another one. Writes are idempotent: each has a
// request id, which the client generates unless the caller gives one, and keeps for every retry.
//
// Every call has a deadline: that of its context, or Options.Timeout when the context has none.
// Until then the client retries temporary failures (a node that is down, a group that elects a
// leader, a full queue) with exponential backoff and full jitter. It returns refusals at once.
//
// A service that must not wait for Spex reports its steps with Client.InitAsync and
// Client.TransitionAsync. It sets Async.Dir to a directory that keeps the steps while no server
// answers.
//
// A step that deviates is not a failed call. The cluster stores it, and the StepResponse has
// its conformance, such as ConformanceForbidden, and an explanation. Only when the error policy
// of the specification rejects the step does the call return a *DeviationError together with the
// response.
package client
