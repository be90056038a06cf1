package mine

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
)

// rareShare: a transition is rare if at most one instance in so many took it.
const rareShare = 200

// Use counts the steps that took one transition.
type Use struct {
	Count int64
	// instances may be too high if the steps of several instances alternate.
	instances int
	// first is the first instance with an id, and last the id of the latest step.
	first Exception
	last  string
}

// With returns the use after one more step. A step without an id counts as an instance of its own. line is 0 outside a log.
func (u Use) With(id string, line int) Use {
	u.Count++
	if id == "" || id != u.last {
		u.instances++
		u.last = strings.Clone(id)
	}
	if u.first.ID == "" {
		u.first = Exception{ID: u.last, Line: line}
	}
	return u
}

// Plus returns the sum of two uses.
func (u Use) Plus(other Use) Use {
	u.Count += other.Count
	u.instances += other.instances
	u.first = cmp.Or(u.first, other.first)
	return u
}

// Traffic is the evidence for the transitions of a specification.
type Traffic struct {
	// Uses has the transitions that were seen. The step of a stay is a loop.
	Uses map[spec.Transition]Use
	// Remarks has the comments of the transitions that were not seen.
	Remarks map[spec.Transition]string
	// Instances counts those that began or took a step. Traced counts further ones, whose steps have no id.
	Instances, Traced int
	// forbidden has the ids of the instances with a step that the specification forbids, and examples the first MaxExceptions.
	forbidden map[string]bool
	examples  []Exception
}

// Miss records a step that comes from another state than its instance is in. No specification allows that.
func (t *Traffic) Miss(id string, line int, state, from string) {
	t.forbid(Exception{ID: strings.Clone(id), Line: line, Reason: fmt.Sprintf("A step comes from %q, but the instance is in %q.", from, state)})
}

func (t *Traffic) forbid(e Exception) {
	if t.forbidden == nil {
		t.forbidden = map[string]bool{}
	}
	if !t.forbidden[e.ID] && len(t.examples) < MaxExceptions {
		t.examples = append(t.examples, e)
	}
	t.forbidden[e.ID] = true
}

// RareTransition is a transition that so few instances took that it may be a bug. The step of a stay is a loop.
type RareTransition struct {
	spec.Transition
	// Count is the number of its steps.
	Count int64
	// Example is an instance that took it, with the line of a log. It is empty if only steps without an id did.
	Example string
}

// String returns the transition with its count and its example.
func (r RareTransition) String() string {
	return fmt.Sprintf("%q from %q to %q, %s", r.Action, r.From, r.To, r.evidence())
}

func (r RareTransition) evidence() string {
	if r.Example == "" {
		return seenTimes(r.Count)
	}
	return seenTimes(r.Count) + ", as in " + r.Example
}

func seenTimes(n int64) string {
	if n == 1 {
		return "seen once"
	}
	return fmt.Sprintf("seen %d times", n)
}

// rare returns the rare transitions of a specification, the rarest first. In little data, one or two instances are rare too.
func (t *Traffic) rare(s *spec.Specification) (list []RareTransition) {
	all := t.Instances + t.Traced
	most := max(all/rareShare, min(all/MinSupport, 2))
	for _, transition := range s.Transitions {
		if u := t.Uses[transition]; u.Count > 0 && u.instances <= most {
			list = append(list, RareTransition{transition, u.Count, u.first.Where()})
		}
	}
	slices.SortStableFunc(list, func(a, b RareTransition) int { return cmp.Compare(a.Count, b.Count) })
	return list
}

// flagged returns the ids of the instances that the transitions of all other instances do not allow.
func (t *Traffic) flagged() map[string]bool {
	ids := map[string]bool{}
	for id := range t.forbidden {
		ids[id] = true
	}
	for _, u := range t.Uses {
		if u.instances == 1 && u.first.ID != "" {
			ids[u.first.ID] = true
		}
	}
	return ids
}

// stayComments returns a line with the counts of each stay that was seen, by the line of the stay.
func (t *Traffic) stayComments(s *spec.Specification) map[string]string {
	comments := map[string]string{}
	for _, stay := range s.Stays {
		var counts []string
		for _, state := range stay.States {
			var n int64
			for _, action := range stay.Actions {
				n += t.Uses[spec.Transition{From: state, Action: action, To: state}].Count
			}
			if n > 0 {
				counts = append(counts, seenTimes(n)+" in "+state)
			}
		}
		if len(counts) > 0 {
			comments["  - "+stay.String()+"\n"] = "    # " + oneLine(strings.Join(counts, ", ")) + "\n"
		}
	}
	return comments
}

// transitionsText adds the evidence to plain, which is the YAML of the draft without rules.
func (d *Draft) transitionsText(plain []byte, t *Traffic) []byte {
	rare := map[spec.Transition]RareTransition{}
	for _, r := range d.Rare {
		rare[r.Transition] = r
	}
	stays := t.stayComments(d.Spec)
	var out bytes.Buffer
	moves := d.Spec.Moves()
	for line := range bytes.Lines(plain) {
		if len(moves) == 0 || !bytes.HasPrefix(line, []byte("  - {")) {
			out.Write(line)
			out.WriteString(stays[string(line)])
			continue
		}
		comment := cmp.Or(t.Remarks[moves[0]], seenTimes(t.Uses[moves[0]].Count))
		if r, is := rare[moves[0]]; is {
			comment = r.evidence() + ": rare, so it may be a bug"
		}
		fmt.Fprintf(&out, "%s  # %s\n", line[:len(line)-1], oneLine(comment))
		delete(rare, moves[0])
		moves = moves[1:]
	}
	for _, r := range d.Rare {
		if _, isStay := rare[r.Transition]; isStay {
			fmt.Fprintf(&out, "# Rare, so it may be a bug: %s\n", oneLine(r.String()))
		}
	}
	if len(t.forbidden) > 0 {
		fmt.Fprintf(&out, "# The transitions held in all but %s:\n", wording.Count(len(t.forbidden), "instance"))
		writeExceptions(&out, "", t.examples, len(t.forbidden))
	}
	if d.HeldOut.Promises() {
		fmt.Fprintf(&out, "# With this draft, %s.\n", d.HeldOut)
	}
	return out.Bytes()
}
