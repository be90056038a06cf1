package mine

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// maxNamed bounds the exceptions that a text names for one rule, and maxDescribed the actions that a description lists.
	maxNamed, maxDescribed = 5, 4
	// maxNameRunes bounds a part of the name of a rule.
	maxNameRunes = 24
)

var noPartOfName = regexp.MustCompile(`[^\pL\pN_]+`)

// name gives a candidate a name that is not taken.
func (c *candidate) name(taken map[string]bool) {
	if c.hint != nil {
		return
	}
	part := func(name string) string {
		runes := []rune(strings.ToLower(noPartOfName.ReplaceAllString(name, "-")))
		cut := string(runes[:min(len(runes), maxNameRunes)])
		if at := strings.LastIndex(cut, "-"); at > 0 && len(runes) > maxNameRunes {
			cut = cut[:at]
		}
		return strings.Trim(cut, "-")
	}
	parts := []string{"", part(steptext.Label(c.about)), c.form.name}
	if len(c.Actions) == 1 || len(c.Actions) > 1 && c.about == "" {
		parts[0] = part(steptext.Label(c.Actions[0]))
	}
	switch c.form {
	case earlierForm:
		parts[1], parts[2] = "after", parts[1]
	case onceForm, oncePerForm:
		if c.about != "" {
			parts[1], parts[2] = "once-per", parts[1]
		}
	}
	name := strings.Join(slices.DeleteFunc(parts, func(p string) bool { return p == "" }), "-")
	c.Name = name
	for n := 2; taken[c.Name]; n++ {
		c.Name = name + "-" + strconv.Itoa(n)
	}
}

// describe sets the description, once the support is known.
func (c *candidate) describe() {
	switch n := len(c.Actions); {
	case c.parts != nil:
		c.Says = joinedSentences(c.parts)
	case c.hint != nil:
		c.Says = c.hint.Description + "."
	case n == 0:
		c.Says = strings.ReplaceAll(c.says, "%%", "%")
	case n > maxDescribed:
		c.Says = fmt.Sprintf(c.says, fmt.Sprintf(plain(c.Actions[0])+", "+plain(c.Actions[1])+" or step with one of %d other actions", n-2))
	default:
		c.Says = fmt.Sprintf(c.says, strings.ReplaceAll(plainList(c.Actions, "or"), "%%", "%"))
	}
	if c.Description = c.Says; c.Support+c.Broken > 0 {
		c.Description += " " + c.evidence()
	}
}

// joinedSentences describes the conditions of a joined rule. Conditions that only ask for fields share one sentence.
func joinedSentences(parts []*candidate) string {
	var sentences, names []string
	for _, part := range parts {
		part.describe()
		sentences = append(sentences, part.Says)
		if part.form == parts[0].form && part.sign == nil {
			names = append(names, part.about)
		}
	}
	if len(names) < len(parts) || parts[0].form != presenceForm && parts[0].form != unchangedForm {
		return strings.Join(sentences, " ")
	}
	all := *parts[0]
	all.says = "Each %s has its " + plainList(names, "and") + "."
	if all.form == unchangedForm {
		all.says = "The " + plainList(names, "and") + " of an instance are the same at each %s."
	}
	all.describe()
	return all.Says
}

// evidence returns the support and the waits as sentences.
func (r *Rule) evidence() string {
	if r.Waits == nil {
		return r.Held()
	}
	return strings.TrimSpace(r.Held() + " " + r.Waits.String() + " " + r.Warning)
}

// Held returns the support as a sentence.
func (r *Rule) Held() string {
	all := wording.Count(r.Support+r.Broken, "instance")
	if r.Sampled {
		all += " of a sample"
	}
	if r.Broken == 0 {
		return "Held in all " + all + "."
	}
	held, _, _ := strings.Cut(wording.Count(r.Support, ""), " ")
	return "Held in " + held + " of " + all + "."
}

// Where returns the instance, with the line of a log if there is one.
func (e Exception) Where() string {
	switch {
	case e.Line > 0:
		return e.ID + " (line " + strconv.Itoa(e.Line) + ")"
	case e.Existing:
		return e.ID + " (existing rows)"
	}
	return e.ID
}

// String says where the exception is, and what is wrong there.
func (e Exception) String() string { return e.Where() + ": " + e.Reason }

// write adds the proposed candidates to the specification and its text, and the others to the text. with returns the specification
// with some candidates.
func (d *Draft) write(with func(...*candidate) *spec.Specification, proposed, others []*candidate) (err error) {
	for _, c := range slices.Concat(proposed, others) {
		c.describe()
	}
	d.Spec = with(proposed...)
	t := text{with: with}
	if t.plain, err = with().YAML(); err != nil {
		return err
	}
	fmt.Fprintf(&t, "# The rest held in %s. Remove what only happened to hold. Exceptions may be faults of the system.\n", wording.Count(d.Instances, "instance"))
	if len(proposed)+len(others) == 0 {
		t.Reset()
		fmt.Fprintf(&t, "# No rule or timeout held in enough of %s.\n", wording.Count(d.Instances, "instance"))
	}
	t.section("timeouts", only(proposed, isTimeout, true), only(others, isTimeout, true))
	t.data(d.Spec, with(others...))
	t.section("rules", only(proposed, isTimeout, false), only(others, isTimeout, false))
	for _, c := range proposed {
		if isTimeout(c) {
			d.Timeouts = append(d.Timeouts, c.Rule)
		} else {
			d.Rules = append(d.Rules, c.Rule)
		}
	}
	for _, c := range others {
		d.Others = append(d.Others, c.Rule)
	}
	d.Text = append([]byte("\n"), t.Bytes()...)
	return t.err
}

func only(list []*candidate, test func(*candidate) bool, want bool) []*candidate {
	return slices.DeleteFunc(slices.Clone(list), func(c *candidate) bool { return test(c) != want })
}

// text is the YAML that follows the transitions. Package spec writes each element, so that all is quoted as it must be.
type text struct {
	bytes.Buffer
	with func(...*candidate) *spec.Specification
	// plain is the YAML without candidates.
	plain []byte
	err   error
}

// lines returns the lines of a specification below its last heading.
func (t *text) lines(s *spec.Specification, heading string) []string {
	all, err := s.YAML()
	if err != nil {
		t.err = err
		return nil
	}
	_, below, _ := strings.Cut("\n"+string(all[len(t.plain):]), "\n"+heading+":\n")
	return slices.Collect(strings.Lines(below))
}

// heading writes the heading of a section. It is a comment if all its elements are.
func (t *text) heading(name string, active, all int) {
	if active > 0 {
		t.WriteString(name + ":\n")
	} else if all > 0 {
		t.WriteString("# " + name + ":\n")
	}
}

func (t *text) section(heading string, proposed, others []*candidate) {
	t.heading(heading, len(proposed), len(proposed)+len(others))
	lastTitle := ""
	for i, c := range slices.Concat(proposed, others) {
		title := ""
		switch {
		case i >= len(proposed) && c.NoRoom != "":
			title = "Not switched on: these held, but " + c.NoRoom + "."
		case i >= len(proposed):
			title = "Not switched on: these have too many exceptions, or too little evidence."
		case i >= strongest && !isTimeout(c) && !c.Hinted:
			title = "The rules above say the most. The following rules held too, and are checked as well."
		}
		if title != lastTitle {
			t.WriteString("  # " + title + "\n")
			lastTitle = title
		}
		indent := "  "
		if i >= len(proposed) {
			indent = "  # "
		}
		for _, line := range t.lines(t.with(c), heading) {
			if c.form == timeoutForm {
				line = strings.TrimSuffix(line, "\n") + "  # " + c.evidence() + "\n"
			}
			t.WriteString(indent + line[len("  "):])
		}
		writeExceptions(&t.Buffer, indent+"  ", c.Exceptions, c.Broken)
		if c.Unchecked > 0 {
			fmt.Fprintf(t, "%s  # unchecked in %s, where a value is unknown\n", indent, wording.Count(c.Unchecked, "other instance"))
		}
	}
}

// writeExceptions writes the first of so many exceptions as comments.
func writeExceptions(out *bytes.Buffer, indent string, first []Exception, all int) {
	explained := min(len(first), maxNamed)
	for _, e := range first[:explained] {
		fmt.Fprintf(out, "%s# not in %s\n", indent, oneLine(e.String()))
	}
	if more := all - explained; more > 0 {
		fmt.Fprintf(out, "%s# nor in %d more\n", indent, more)
	}
}

// oneLine makes a text fit for a comment.
func oneLine(text string) string {
	return safetext.Visible(steptext.Prose(strings.Join(strings.Fields(text), " ")))
}

// data declares the fields of the proposed rules, and as comments those that only the others read.
func (t *text) data(proposed, others *spec.Specification) {
	maps.DeleteFunc(others.Data, func(name string, _ typesv1.DataType) bool { return proposed.Data[name] != 0 })
	t.heading("data", len(proposed.Data), len(proposed.Data)+len(others.Data))
	for i, s := range []*spec.Specification{proposed, others} {
		declared := t.with()
		declared.Data = s.Data
		for _, line := range t.lines(declared, "data") {
			t.WriteString([]string{"  ", "  # "}[i] + line[len("  "):])
		}
	}
}
