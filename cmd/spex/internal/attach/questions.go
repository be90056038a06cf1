package attach

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/attach"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/draft/mine"
)

// The answers to a question.
const held, nearlyHeld, notFound = "held", "nearly held", "not found"

// questionJSON is a question that a person would ask first, with its answer.
type questionJSON struct {
	// Question is a sentence.
	Question string `json:"question"`
	// Answer is "held", "nearly held" or "not found".
	Answer string `json:"answer"`
	// Says has the rules in words, or why none was found.
	Says string `json:"says"`
	// Checked is set if the specification has such a rule. With too many exceptions, the rule is only a comment.
	Checked bool `json:"checked"`
	// Broken counts the instances that break the rules.
	Broken int `json:"broken"`
	// Exceptions has the first 100 of these for each rule.
	Exceptions []exceptionJSON `json:"exceptions"`
}

func (r *result) questionToJSON(a guess.Answer) questionJSON {
	q := questionJSON{Question: a.Question, Answer: notFound, Exceptions: []exceptionJSON{}}
	i := slices.IndexFunc(r.Specs, func(s *attach.Spec) bool { return s.Guard == a.Of })
	if i < 0 {
		q.Says = a.Why
		return q
	}
	s := r.Specs[i]
	var sentences []string
	take := func(rules []mine.Rule) {
		for _, rule := range rules {
			if slices.Contains(a.Hints, rule.Name) {
				sentences = append(sentences, rule.Says)
				q.Broken += rule.Broken
				q.Exceptions = append(q.Exceptions, exceptionsToJSON(rule)...)
			}
		}
	}
	take(slices.Concat(s.Timeouts, s.Rules))
	q.Checked = len(sentences) > 0
	if !q.Checked { // beside rules that are checked, those that are left out are only named
		take(slices.DeleteFunc(slices.Clone(s.Others), isRefuted))
	}
	var leftOut []string
	for _, other := range s.Others {
		if slices.Contains(a.Hints, other.Name) && other.Broken > 0 {
			leftOut = append(leftOut, other.Name)
		}
	}
	q.Says = joinSentences(sentences)
	switch {
	case len(sentences) == 0:
		q.Says = "its rule did not hold when it was tried"
	case q.Checked && len(leftOut) > 0:
		q.Says = strings.Join(leftOut, " and ") + " did not hold, only this: " + strings.TrimSuffix(q.Says, ".")
	case a.Question == string(invariant.PaidFirst) && a.Why != "":
		q.Says = a.Why + ", only this: " + strings.TrimSuffix(q.Says, ".")
	case q.Broken > 0:
		q.Answer = nearlyHeld
	default:
		q.Answer = held
	}
	return q
}

// isRefuted reports whether a rule is too far from holding to be called "nearly held".
func isRefuted(rule mine.Rule) bool { return 10*rule.Broken > rule.Support+rule.Broken }

// joinSentences writes the beginning that the sentences of time limits share only once.
func joinSentences(sentences []string) string {
	const verb = " leaves "
	text := ""
	for _, sentence := range sentences {
		subject, rest, isLimit := strings.Cut(sentence, verb)
		if isLimit && strings.HasPrefix(text, subject+verb) {
			text = strings.TrimSuffix(text, ".") + ", " + rest
		} else {
			text = strings.TrimSpace(text + " " + sentence)
		}
	}
	return text
}

// String returns the question and its answer as one line.
func (q questionJSON) String() string {
	switch q.Answer {
	case notFound:
		return fmt.Sprintf("%s Not found: %s.", q.Question, q.Says)
	case held:
		return fmt.Sprintf("%s Held: %s", q.Question, q.Says)
	}
	const named = 3
	var ids []string
	for _, e := range q.Exceptions {
		if len(ids) < named && !slices.Contains(ids, e.ID) {
			ids = append(ids, e.ID)
		}
	}
	but := strings.Join(ids, ", ")
	if more := q.Broken - len(ids); more > 0 {
		but += fmt.Sprintf(" and %d more", more)
	}
	if !q.Checked {
		but += ", so it is not checked"
	}
	return fmt.Sprintf("%s Nearly held, but not in %s: %s", q.Question, but, q.Says)
}
