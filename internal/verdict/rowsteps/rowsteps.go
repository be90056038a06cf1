// Package rowsteps reads the actions with which the files of spex attach encode the changes of rows. People never chose these actions, so
// what Spex shows them speaks of transactions, columns and child rows instead.
//
// A selection is a named set of an instance's child rows, such as the refunds of an order. The actions add_NAME and remove_NAME say that a
// row has entered or left it.
package rowsteps

import (
	"regexp"
	"slices"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Kind is what a step says about rows.
type Kind uint8

// The values of Kind.
const (
	// Other is an action that is no part of the encoding.
	Other Kind = iota
	// Commit ends a transaction.
	Commit
	// Row has the columns of the instance's own row after an insert or an update.
	Row
	// Add and Remove have the columns of a child row that begins or ceases to count in a selection. An update is one of each.
	Add
	Remove
	// Status is a change of a second status column.
	Status
	// Edit only repeats that an amount has changed.
	Edit
)

// StateField is the data field in which a step of the kind Row only repeats the state of its instance.
const StateField = "state"

// Meaning is the change of rows that a generated action stands for. For add_refunds, it has the kind Add and the name refunds.
type Meaning struct {
	Kind Kind
	// Name is the selection of an Add or a Remove, the column of a Status, or what an Edit changes.
	Name string
	// From and To are the old and the new value of the column, for the kind Status.
	From, To string
}

// Encoding has the meanings of the actions of a specification. It is nil if they do not encode rows.
type Encoding map[string]Meaning

var statusAction = regexp.MustCompile(`^(\S+) (.*) to (.*)$`)

// Of returns the encoding of a specification, given its stays (the actions that keep the state), or nil. There is an encoding if commit is
// a stay in every state, and another stay's action stands for a change of rows.
func Of(stays []*typesv1.Stay) Encoding {
	var actions []string
	commits := false
	for _, stay := range stays {
		actions = append(actions, stay.GetActions()...)
		commits = commits || len(stay.GetStates()) == 0 && slices.Contains(stay.GetActions(), "commit")
	}
	if !commits {
		return nil
	}
	e := Encoding{"commit": {Kind: Commit}}
	bringsRows := false
	for _, action := range actions {
		verb, name, _ := strings.Cut(action, "_")
		switch status := statusAction.FindStringSubmatch(action); {
		case action == "row", action == "marks":
			e[action] = Meaning{Kind: Row}
		case status != nil:
			e[action] = Meaning{Kind: Status, Name: status[1], From: status[2], To: status[3]}
		case verb == "add" && slices.Contains(actions, "remove_"+name):
			e[action] = Meaning{Kind: Add, Name: name}
			e["remove_"+name] = Meaning{Kind: Remove, Name: name}
		case verb == "edit":
			e[action] = Meaning{Kind: Edit, Name: strings.TrimSuffix(name, "_and_state")}
			continue
		default:
			continue
		}
		bringsRows = true
	}
	if !bringsRows {
		return nil
	}
	return e
}

// Has reports whether an action is one of the generated actions that encode changes of rows.
func (e Encoding) Has(action string) bool { return e[action].Kind != Other }

// FitsAnywhere reports whether an action encodes a change of rows, and the stays allow it in every state. Such a step is forbidden only in
// a state that the specification lacks, and tells people nothing more than that.
func FitsAnywhere(stays []*typesv1.Stay, action string) bool {
	allows := func(stay *typesv1.Stay) bool {
		return len(stay.GetStates()) == 0 && slices.Contains(stay.GetActions(), action)
	}
	return slices.ContainsFunc(stays, allows) && Of(stays).Has(action)
}

// HasStatus reports whether a column is a second status column, whose changes are encoded as actions.
func (e Encoding) HasStatus(column string) bool {
	for _, m := range e {
		if m.Kind == Status && m.Name == column {
			return true
		}
	}
	return false
}

// Actions returns the actions by which a child row enters and leaves a selection.
func Actions(selection string) (add, remove string) { return "add_" + selection, "remove_" + selection }

// DescribePresence puts the value of a field has_COLUMN into words: "set" or "not set". ok is false for any other field, and for a value
// other than true and false.
func DescribePresence(field, value string) (column, words string, ok bool) {
	column, ok = strings.CutPrefix(field, "has_")
	words = map[string]string{"true": "set", "false": "not set"}[value]
	return column, words, ok && words != ""
}
