// Package triage builds the one list of what is wrong and of what was not checked, which `spex deviations` prints. Every other surface
// shows the same list, and derives nothing by itself.
//
// The package uses these terms:
//   - A blind spot (spexv1.BlindSpot) is something that was not checked, such as a source that is behind, or a possible deviation.
//   - A line is one entry of the list: a deviation or a blind spot.
//   - A part is what one shard has of one line, for a deviation in one version of a specification. A sum is the result of adding up the
//     parts of a line.
//   - The state of a line is open, known, fixed, or back (it has happened again after it was fixed).
//   - A decision is what gives a line a state other than open: a user's mark, a rejection, or a new version that allows the deviation.
//   - A consequence is a step that is forbidden only because an earlier step led its instance to an unknown state. It is counted
//     apart from the findings of that earlier step's deviation.
//
// Shards deliver parts. List adds them up by id, and gives each line its state. Decide says whether a gate passes.
//
// A state is computed from the newest decision and from what has happened since, and is not stored. So "back" needs no write, and cannot be
// missed in a failover. A blind spot gets its id and its state in the same way as a deviation.
package triage
