package eventlog

import (
	"fmt"
	"strings"
)

// Lifecycle says which events are read, by what they say about the life of an activity: its start, its end,
// or something between. Events that say nothing are always read.
type Lifecycle string

// The values of Options.Lifecycle.
const (
	LifecycleAll      Lifecycle = "all" // also the meaning of an empty one
	LifecycleComplete Lifecycle = "complete"
	LifecycleStart    Lifecycle = "start"
)

// ParseLifecycle checks the name of a Lifecycle.
func ParseLifecycle(text string) (Lifecycle, error) {
	switch l := Lifecycle(text); l {
	case "", LifecycleAll, LifecycleComplete, LifecycleStart:
		return l, nil
	}
	return "", fmt.Errorf("%q is not one of complete, start and all", text)
}

// DefaultLifecycle is the column or attribute with the lifecycle.
const DefaultLifecycle = "lifecycle:transition"

// transitions are the usual words for the steps in the life of an activity. Those that neither start nor
// complete it have LifecycleAll.
var transitions = func() map[string]Lifecycle {
	out := make(map[string]Lifecycle)
	for life, names := range map[Lifecycle]string{
		LifecycleStart:    "start started starts begin began begun begins gestartet begonnen beginn",
		LifecycleComplete: "complete completed completes finish finished finishes end ended ends done beendet abgeschlossen ende",
		LifecycleAll: "schedule scheduled assign assigned reassign reassigned withdraw withdrawn suspend suspended resume resumed pause paused " +
			"abort aborted pi_abort ate_abort autoskip manualskip skip skipped cancel canceled cancelled",
	} {
		for name := range words(names) {
			out[name] = life
		}
	}
	return out
}()

// lifecycleOf returns which step in the life of an activity a word names. It is empty for other words.
func lifecycleOf(word string) Lifecycle {
	if life := transitions[word]; life != "" {
		return life
	}
	return transitions[strings.ToLower(word)]
}

// lifecycleNames are usual names of the column with the lifecycle, without blanks and signs.
var lifecycleNames = words("lifecycle lifecycletransition lifecyclestate transition transitiontype statetransition status state eventtype type phase")

// guessLifecycle finds the column with the lifecycle among those that have no other role. It has only words for a
// lifecycle, and a usual name or both starts and completions.
func (s *tableSource) guessLifecycle(rows [][]string) {
	named := false
	var found []int
	for _, at := range s.unread() {
		seen := make(map[Lifecycle]bool)
		for _, row := range rows {
			if cell := s.cell(row, at); cell != "" {
				seen[lifecycleOf(cell)] = true
			}
		}
		isNamed := lifecycleNames[plain(s.header[at])]
		if len(seen) == 0 || seen[""] || !isNamed && !(seen[LifecycleStart] && seen[LifecycleComplete]) {
			continue
		}
		if isNamed && !named {
			found, named = nil, true
		}
		if isNamed == named {
			found = append(found, at)
		}
	}
	if len(found) != 1 {
		return
	}
	s.lifeAt = found[0]
	if s.life.want == LifecycleComplete || s.life.want == LifecycleStart {
		s.log.notes.mention("reading the lifecycle from %q", s.header[s.lifeAt])
	}
}

// lifecycles chooses events by Options.Lifecycle, and counts for the notes.
type lifecycles struct {
	want Lifecycle
	// events counts all events, told those that say something, and the others those that complete or start an
	// activity.
	events, told, complete, start int
	// passed counts the events that were passed over.
	passed int
	// repeats counts the events with the same activity as the event before.
	repeats int
	// kinds has what is known of each activity: 1 if it starts, 2 if it completes. both means that one has both.
	kinds []byte
	both  bool
}

// keep counts an event of an activity and reports whether it is read. transition is the value of the column of the
// lifecycle, or empty.
func (l *lifecycles) keep(activity uint32, transition string) bool {
	l.events++
	if len(transition) == 0 {
		return true
	}
	l.told++
	kind := lifecycleOf(transition)
	isComplete, isStart := kind == LifecycleComplete, kind == LifecycleStart
	if isComplete {
		l.complete++
		l.mark(activity, 2)
	} else if isStart {
		l.start++
		l.mark(activity, 1)
	}
	if l.want == LifecycleComplete && !isComplete || l.want == LifecycleStart && !isStart {
		l.passed++
		return false
	}
	return true
}

// mark notes that an activity starts or completes.
func (l *lifecycles) mark(activity uint32, kind byte) {
	for int(activity) >= len(l.kinds) {
		l.kinds = append(l.kinds, 0)
	}
	l.kinds[activity] |= kind
	l.both = l.both || l.kinds[activity] == 3
}

// note tells what was passed over, or what LifecycleComplete would change.
func (l *lifecycles) note(n *notes) {
	switch {
	case l.passed > 0:
		n.say("%d of %s passed over: --lifecycle %s leaves them out", l.passed, plural(l.events, "step was", "steps were"), l.want)
	case l.want == LifecycleComplete || l.want == LifecycleStart:
		if l.told == 0 {
			n.say("no step has a %s, so --lifecycle %s leaves out none", DefaultLifecycle, l.want)
		}
	case l.want != "":
	case l.complete > 0 && l.start > 0 && l.repeats > 0:
		n.say("%d of %d steps start an activity and %d complete one, so activities follow themselves %d times: --lifecycle complete reads only the completed ones",
			l.start, l.events, l.complete, l.repeats)
	case l.both:
		n.say("%d of %d steps start an activity and %d complete one: --lifecycle complete reads only the completed ones", l.start, l.events, l.complete)
	}
}
