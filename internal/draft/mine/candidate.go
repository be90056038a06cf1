package mine

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/steptext"
)

// form is a kind of rule. Its weight says how much a rule of it tells a reader, and how seldom one holds by chance.
type form struct {
	name   string
	weight float64
}

var (
	equalForm     = form{"adds-up", 6}
	boundForm     = form{"within-limit", 6}
	rowForm       = form{"never-above", 6}
	zeroForm      = form{"zero", 5}
	dueForm       = form{"on-time", 6}
	balanceForm   = form{"balanced", 4}
	onlyForForm   = form{"only-for-some", 4}
	oncePerForm   = form{"once-each", 4}
	sameForm      = form{"same", 4}
	deadlineForm  = form{"followed", 3.5}
	onceForm      = form{"once", 3.5}
	earlierForm   = form{"not-first", 3}
	presenceForm  = form{"given", 2}
	unchangedForm = form{"unchanged", 1.5}
	timeoutForm   = form{"timeout", 1}
)

// candidate is a rule or a timeout that a finder has found.
type candidate struct {
	Rule
	form form
	// about is what its name and its description say besides the actions. The description has %s for these.
	about, says string
	// fields are those that it reads.
	fields []*field
	// totals is set if it reads earlier steps. It then implies a step with each of earlier before its own.
	totals  bool
	earlier []string
	// after, unless it is empty, is the action whose last step it reads.
	after string
	// operands are those of a comparison of amounts, sorted, and amounts has the action and the field of each sum among them.
	operands []string
	amounts  [][2]string
	// opens, unless it is nil, is the condition of a deadline. limit is its length in seconds.
	opens *condition
	limit float64
	// due, unless it is nil, has the time from which the limit counts.
	due *field
	// sign, unless it is nil, is what a rule of presenceForm asks of an amount.
	sign func(float64) bool
	// loose is set for a comparison that may well hold by habit, so that an exception speaks against it.
	loose bool
	// readsState is set if it reads the state after a step.
	readsState bool
	// parts has the rules that it was joined from.
	parts []*candidate
	// old counts the instances of the sample that are old enough to break a deadline or a timeout.
	old tally
	// patience is that of its limit.
	patience float64
	// hint is set if it was not mined.
	hint *Hint
	// watched counts the instances that began or took a step, and in which it held or was broken by a step. brokenInWatch counts the latter.
	watched, brokenInWatch int
	// trimmed is that of its action.
	trimmed bool
}

func newCandidate(f form, a *action, key *field, t tally) *candidate {
	c := &candidate{form: f, Rule: Rule{Rule: spec.Rule{Actions: []string{a.name}}, Support: t.seen - t.broken, Broken: t.broken, Sampled: a.trimmed}, trimmed: a.trimmed}
	if key != nil {
		c.Per, c.fields = []string{key.name}, []*field{key}
	}
	return c
}

func isTimeout(c *candidate) bool { return c.form == timeoutForm }

// grade is how well a rule held.
type grade int

const (
	refuted grade = iota
	// nearly: it is worth a comment.
	nearly
	holds
)

// A rule holds with one exception in holdsShare instances, and nearly with one in nearlyShare.
const holdsShare, nearlyShare = 1000, 20

func gradeOf(support, broken int) grade {
	switch seen := support + broken; {
	case support < MinSupport || broken > seen/nearlyShare:
		return refuted
	case broken > seen/holdsShare:
		return nearly
	}
	return holds
}

// grade lets a rule that compares values have one exception in any case: it hardly holds by chance, so that is likely a fault.
// Young instances do not make up for old ones that break a deadline.
func (c *candidate) grade() grade {
	if c.hint != nil {
		return c.hintGrade()
	}
	g := gradeOf(c.Support, c.Broken)
	if g == refuted {
		return refuted
	}
	tooMany := func(seen, broken int, sampled bool) bool {
		most := seen / holdsShare
		if slices.Contains([]form{equalForm, boundForm, rowForm, sameForm}, c.form) && !c.loose {
			most = max(most, 1)
		}
		if sampled { // a sample may have more than its share, by two standard deviations
			most += int(2 * math.Sqrt(float64(most)))
		}
		return broken > most
	}
	if tooMany(c.Support+c.Broken, c.Broken, c.Sampled) || tooMany(c.old.seen, c.old.broken, c.Sampled || c.trimmed) {
		return nearly
	}
	return holds
}

// strength grows with the support. Beyond a few hundred instances, more of them tell little.
func (c *candidate) strength() float64 {
	return c.form.weight * float64(c.Support) / float64(c.Support+MinSupport)
}

// tally counts instances. The steps of one must be added in a row.
type tally struct {
	seen, broken int
	// last and lastBroken are one more than the instance that was counted last.
	last, lastBroken int
}

func (t *tally) add(instance int, held bool) {
	if t.last != instance+1 {
		t.seen, t.last = t.seen+1, instance+1
	}
	if !held && t.lastBroken != instance+1 {
		t.broken, t.lastBroken = t.broken+1, instance+1
	}
}

func (t *tally) grade() grade { return gradeOf(t.seen-t.broken, t.broken) }

// hopeless reports whether so many instances have failed that the rest need not be read.
func (t *tally) hopeless() bool { return t.broken > 8+t.seen/(nearlyShare/2) }

var (
	identifier = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	reserved   = strings.Fields("true false null in as break const continue else for function if import let loop package namespace return var void while")
)

func isIdentifier(name string) bool {
	return identifier.MatchString(name) && !slices.Contains(reserved, name)
}

// path writes an operand such as sum.pay.amount.
func path(root string, names ...string) string {
	for _, name := range names {
		if isIdentifier(name) {
			root += "." + name
		} else {
			root += "[" + strconv.Quote(name) + "]"
		}
	}
	return root
}

// literal writes a value of a field that sorts.
func literal(f *field, text string) string {
	if f.kind == boolType {
		return text
	}
	return strconv.Quote(text)
}

// plain returns a name for a description, which is a format. One of several words gets quotes.
func plain(name string) string {
	name = steptext.Label(name)
	if strings.Contains(name, " ") {
		name = "'" + name + "'"
	}
	return strings.ReplaceAll(name, "%", "%%")
}

// plainList joins names for a description.
func plainList(names []string, conjunction string) string {
	var list []string
	for _, name := range names {
		list = append(list, plain(name))
	}
	last := len(list) - 1
	if last == 0 {
		return list[0]
	}
	return strings.Join(list[:last], ", ") + " " + conjunction + " " + list[last]
}

// forEach begins a description with the key, if there is one.
func forEach(key *field, says string) string {
	if key == nil {
		return strings.ToUpper(says[:1]) + says[1:]
	}
	return "For each " + plain(key.name) + ", " + says
}
