package spec

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
)

// plainPhrase matches texts that need no quotes outside of brackets, unless they are ambiguous.
var plainPhrase = regexp.MustCompile(`^[A-Za-z(][\w .,()\[\]"'<>=!&|+-]*$`)

// phrase writes an expression or a description, which has no space at its ends.
func phrase(v string) string {
	if d, _ := ParseDuration(v); d > 0 || plainPhrase.MatchString(v) && !ambiguous[strings.ToLower(v)] {
		return v
	}
	return scalar(v)
}

func flowList(names []string) string {
	written := make([]string, len(names))
	for i, v := range names {
		written[i] = scalar(v)
	}
	return "[" + strings.Join(written, ", ") + "]"
}

// writeRules writes the timeouts, the data and the rules.
func (s *Specification) writeRules(b *bytes.Buffer) {
	heading := func(name string, elements int) {
		if elements > 0 {
			b.WriteString(name + ":\n")
		}
	}
	heading("timeouts", len(s.Timeouts))
	for _, state := range sortedKeys(s.Timeouts) {
		fmt.Fprintf(b, "  %s: %s\n", scalar(state), strings.Replace(formatDuration(s.Timeouts[state]), infinity, noTimeout, 1))
	}
	heading("data", len(s.Data))
	for _, name := range sortedKeys(s.Data) {
		fmt.Fprintf(b, "  %s: %s\n", scalar(name), word(s.Data[name], typeChoices))
	}
	heading("rules", len(s.Rules))
	for _, r := range s.Rules {
		r.write(b)
	}
}

func (r Rule) write(b *bytes.Buffer) {
	field := func(name, value string, given bool) {
		if given {
			fmt.Fprintf(b, "    %s: %s\n", name, value)
		}
	}
	fmt.Fprintf(b, "  - name: %s\n", scalar(r.Name))
	field("description", phrase(r.Description), r.Description != "")
	field("action", scalar(r.Actions[0]), len(r.Actions) == 1)
	field("action", flowList(r.Actions), len(r.Actions) > 1)
	field("per", flowList(r.Per), len(r.Per) > 0)
	field("for_every", flowList(r.ForEvery), len(r.ForEvery) > 0)
	field("when", phrase(r.When), r.When != "")
	field("require", phrase(r.Require), r.Require != "")
	field("expect", flowList(r.Expect), len(r.Expect) > 0)
	field("within", phrase(r.Within), r.Within != "")
}
