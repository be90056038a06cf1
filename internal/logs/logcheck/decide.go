package logcheck

import (
	"regexp"
	"slices"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stateColumn returns the unread column with the states to which the actions lead, or "". A learned model has no say in that: its states may
// have any names.
func (r *Reading) stateColumn() (string, error) {
	columns := r.log.Columns()
	if columns.State != "" || r.opts.Mode == ActionsAlone || r.opts.Mode == "" && (r.learned || r.discovered) {
		return "", nil
	}
	activities := r.log.Sample(columns.Activity)
	if n := r.count(activities); n.states > n.actions || r.opts.Mode == StatesAlone && mostly(activities, r.table.HasState) {
		return "", nil
	}
	best, bestFit := "", 0.0
	var doubtful []string
	patchy := "" // a column that would fit if all rows had a state
	for _, column := range r.unreadStates() {
		values := r.log.Sample(column)
		switch to, from := r.fit(activities, values); {
		case to >= 0.75 && to > bestFit && !slices.Contains(values, ""):
			best, bestFit = column, to
		case from < 0.75:
			doubtful = append(doubtful, column)
			if to >= 0.75 {
				patchy = column
			}
		}
	}
	switch {
	case best != "":
		return best, nil
	case len(doubtful) == 0:
		return "", nil
	case r.opts.Mode == StatesAlone && len(doubtful) == 1:
		return doubtful[0], nil
	case r.opts.Mode == StatesAlone || !slices.ContainsFunc(activities, r.table.HasAction):
		return "", uncertain("the states of %q are in %s, and its actions are not in %q: give --states-only --state %[4]q, or name the column of actions with --activity",
			r.def.GetName(), wording.List(doubtful, "and"), columns.Activity, doubtful[0])
	case patchy != "":
		return "", uncertain("the column %q has states of %q, but some rows have nothing or an object there: --state %[1]q names the first such row, and --actions-only checks no states",
			patchy, r.def.GetName())
	}
	return "", uncertain("the column %q has states of %q, but often not the one to which the action of the row leads: give --state %[1]q if it has the state after each step, or else --actions-only",
		doubtful[0], r.def.GetName())
}

// fit returns in which share of the rows with a known action a column has a state to which the action leads, and one from which.
func (r *Reading) fit(actions, states []string) (to, from float64) {
	rows := 0.0
	for i, action := range actions[:min(len(actions), len(states))] {
		steps := r.byAction[action]
		if len(steps) == 0 || states[i] == "" {
			continue
		}
		rows++
		if slices.ContainsFunc(steps, func(t *typesv1.Transition) bool { return t.GetTo() == states[i] }) {
			to++
		}
		if slices.ContainsFunc(steps, func(t *typesv1.Transition) bool { return t.GetFrom() == states[i] }) {
			from++
		}
	}
	return to / max(rows, 1), from / max(rows, 1)
}

// mostly reports whether there are values, and at least half of those that are not empty pass a test.
func mostly(values []string, test func(string) bool) bool {
	given, passed := 0, 0
	for _, v := range values {
		if v == "" {
			continue
		}
		if given++; test(v) {
			passed++
		}
	}
	return passed > 0 && 2*passed >= given
}

// madeUpState matches the initial state that eventlog.Discover invents.
var madeUpState = regexp.MustCompile(`^start(_\d+)?$`)

// decide sets the mode, by the first events.
func (r *Reading) decide(sample []eventlog.Event) (err error) {
	activities, states, olds := make([]string, len(sample)), make([]string, len(sample)), make([]string, len(sample))
	for i, e := range sample {
		activities[i], states[i], olds[i] = e.Activity, e.State, e.From
	}
	switch {
	case r.opts.Mode != "":
		r.mode = r.opts.Mode
	case r.log.Columns().State != "":
		r.mode, err = r.modeWithStates(activities, states)
	default:
		r.mode, err = r.modeOfActivities(activities)
	}
	foreign := slices.ContainsFunc(olds, func(s string) bool { return s != "" }) && !mostly(olds, r.table.HasState)
	r.old = r.log.Columns().FromState != "" && r.mode != ActionsAlone && (r.opts.OldStateNamed || !foreign || !r.learned && !r.discovered)
	r.madeUp = madeUpState.MatchString(r.initial) && !slices.ContainsFunc(sample, func(e eventlog.Event) bool { return e.From == r.initial || e.State == r.initial })
	return err
}

// modeWithStates decides about a log with a column of states.
func (r *Reading) modeWithStates(activities, states []string) (Mode, error) {
	n, columns := r.count(activities), r.log.Columns()
	switch {
	case columns.Activity == columns.State && r.discovered:
		return Activities, nil
	case columns.StatesAlone() && !r.opts.ActivityNamed, columns.Activity == columns.State && n.states > n.actions:
		return StatesAlone, nil
	case n.actions+n.both == 0 && !r.opts.ActivityNamed && mostly(states, r.table.HasState):
		return "", uncertain("the column %q has no action of %q, but %s: give --states-only if the log has no actions, or name their column with --activity",
			columns.Activity, r.def.GetName(), examples(activities))
	}
	return ActionsAndStates, nil
}

// modeOfActivities decides whether the activities of a log without states are actions, states, or both.
func (r *Reading) modeOfActivities(activities []string) (Mode, error) {
	const rare = 10 // one name in so many may be a mistake of the system that wrote the log
	n, column := r.count(activities), r.log.Columns().Activity
	switch {
	case r.discovered || len(activities) == 0:
		return Activities, nil
	case n.states > rare*n.actions:
		return StatesAlone, nil
	case r.learned:
		return Activities, nil
	case n.actions+n.states+n.both == 0:
		return "", uncertain("the column %q has neither actions nor states of %q, but %s: name the right column with --activity or --state, or give --actions-only or --states-only to check this one",
			column, r.def.GetName(), examples(activities))
	case n.actions+n.states == 0 && !slices.ContainsFunc(activities, r.leadsElsewhere):
		return Activities, nil
	case n.actions <= rare*n.states:
		return "", uncertain("the column %q may have actions or states of %q, such as %s: give --actions-only or --states-only", column, r.def.GetName(), examples(activities))
	}
	for _, action := range activities {
		if t := r.forks[action]; t != nil {
			return "", uncertain("in %q, the action %q leads from %q to several states: name the column of states with --state, or give --actions-only to check each instance up to such a step",
				r.def.GetName(), action, t.GetFrom())
		}
	}
	return ActionsAlone, nil
}

// examples lists the first distinct names.
func examples(all []string) string {
	var some []string
	for _, name := range all {
		if len(some) < 3 && !slices.Contains(some, name) {
			some = append(some, name)
		}
	}
	return wording.List(some, "and")
}
