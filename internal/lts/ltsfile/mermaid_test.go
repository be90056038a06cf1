package ltsfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/lts"
)

// diagram returns a diagram whose lines are separated by | in text. The first of them is line 2.
func diagram(text string) string {
	return "stateDiagram-v2\n" + strings.ReplaceAll(text, "|", "\n") + "\n"
}

// byNames returns the initial state and the sorted transitions of a system, and the states that have no part in them.
func byNames(s *lts.System) string {
	var parts []string
	used := map[lts.State]bool{s.LTS.Initial(): true}
	for from := range lts.State(s.LTS.States()) {
		for _, step := range s.LTS.Steps(from) {
			action := "internal"
			if step.Label != lts.Tau {
				action = s.Alphabet.Name(step.Label)
			}
			used[from], used[step.To] = true, true
			parts = append(parts, fmt.Sprintf("%s -%s-> %s", s.StateName(from), action, s.StateName(step.To)))
		}
	}
	for state := range lts.State(s.LTS.States()) {
		if !used[state] {
			parts = append(parts, "lone "+s.StateName(state))
		}
	}
	slices.Sort(parts)
	return s.StateName(s.LTS.Initial()) + ": " + strings.Join(parts, ", ")
}

func TestMeaningOfDiagrams(t *testing.T) {
	const (
		axb    = "a: a -x-> b"
		choice = "[*] --> a|state c <<choice>>|"
		group  = "[*] --> g|state g {|[*] --> a|a --> b : x|"
	)
	for _, tt := range []good{
		{"label at the beginning", diagram("[*] --> a : new|a --> b : x"), axb},
		{"label at the end", diagram("[*] --> a|a --> [*] : drop|a --> b : x|b --> [*]"), "a: a -drop-> [*], a -x-> b"},
		{"bare marks", diagram("[*]|[*] : start|[*]:::k --> a|a --> b : x|b --> [*]:::k"), axb},
		{"no labels", diagram("[*] --> a|a --> b|b --> c :|state \"done\" as c"), "a: a -b-> b, b -done-> done"},
		{"descriptions", diagram("a : one|a : two --> <<three>> {|state b : four|[*] --> a|a --> b : x"), axb},
		{"name and description", diagram("p : text|state \"a\" as p|state \"b\" as q : more|[*] --> p|p --> q : x"), axb},
		{"line breaks", diagram("state \"a<br>b\" as p|[*] --> p|p --> p : x <BR /><br/>y<br/>|p --> p : #60;br>"), "a b: a b -<br>-> a b, a b -x y-> a b"},
		{"comments", diagram("# c d|[*] --> a; %% c: d|state \"b %% c\" as b %% d|a --> b : 5 %% 2"), "a: a -5 %% 2-> b %% c"},
		{"capitals and tabs", diagram("title An order|State\ta|Note left of a|a --> c|End Note|[*] --> a|a --> b : x"), axb},
		{"directive of several lines", "%%{init: {\n'theme': 'dark'\n}}%%\nstateDiagram-v2 %% c\n[*] --> a\na --> b : x", axb},
		{"Markdown", "---\nt: x\n---\n# T\n```mermaid\nflowchart\nq --> r\n```\n```x``` y\n````mermaid\n---\ntitle: t\n---\n" + diagram("[*] --> a|a --> b : x") + "````\nb --> c\n", axb},

		{"choice after an action", diagram(choice + "a --> c : x|c --> b : big|c --> d"), "a: a -x-> b, a -x-> d"},
		{"choice without an action", diagram(choice + "a --> c|c --> b : yes|c --> d|c --> [*]"), "a: a -d-> d, a -yes-> b"},
		{"choices in a row, declared late", diagram(choice + "a --> c|c --> e : x|e --> b : y|e --> [*]|state e [[choice]]"), "a: a -x-> [*], a -x-> b"},

		{"into a group", diagram("[*] --> s|s --> g : go|s --> g|state \"G\" as g {|[*] --> a|[*] --> b : y|}"), "s: s -a-> a, s -go-> a, s -go-> b, s -y-> b"},
		{"out of the whole", diagram(group + "b --> [*]|}|g --> z : stop"), "a: a -stop-> z, a -x-> b, b -stop-> z"},
		{"the inner arrow has priority", diagram(group + "}|g --> z : x"), "a: a -x-> b, b -x-> z"},
		{"out of the end", diagram(group + "b --> [*]|}|g --> z"), "a: a -x-> b, b -z-> z"},
		{"action to the end", diagram(group + "b --> [*] : y|}|g --> z"), "a: a -x-> b, b -y-> z"},
		{"waiting at the end", diagram(group + "b --> [*] : y|}|g --> z : w"), "a: a -w-> z, a -x-> b, b -w-> z, b -y-> g [*], g [*] -w-> z"},
		{"no end", diagram(group + "}|g --> z|g --> [*]"), "a: a -x-> b, a -z-> z, b -z-> z"},
		{"beginning again", diagram(group + "g --> g : reset|}"), "a: a -reset-> a, a -x-> b, b -reset-> a"},
		{"two levels", diagram(group + "b --> [*]|state b {|[*] --> c|c --> d : y|d --> [*]|}|b --> a : w|}|g --> z|g --> e : w"),
			"a: a -w-> e, a -x-> c, c -w-> a, c -y-> d, d -w-> a, d -z-> z"},
		{"group that only frames", diagram("[*] --> a|state g {|a|}|state g {|b|}|a --> b : x|g --> z : y"), "a: a -x-> b, a -y-> z, b -y-> z"},
		{"empty groups", diagram("state a {|}|state b {}|[*] --> a|a --> b : x"), axb},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s, err := Read("f", strings.NewReader(tt.text), Mermaid, Options{})
			if err != nil {
				t.Fatal(err)
			}
			if got := byNames(s); got != tt.want {
				t.Errorf("got  %s\nwant %s", got, tt.want)
			}
		})
	}
}

func TestDiagramsWithoutClearMeaning(t *testing.T) {
	for _, tt := range []bad{
		{"two initial states", diagram("[*] --> a|[*] --> a|[*] --> b"), `f:4: the diagram begins in "b", and by line 2 also in "a" (`},
		{"choice at the beginning", diagram("state c <<choice>>|[*] --> c|c --> a|c --> b"), `f:3: the diagram begins in "b"`},
		{"no state at all", diagram("state c <<choice>>|[*] --> c|c --> [*]"), "f:3: the arrow leads from [*] to [*]"},
		{"only a group begins", diagram("state g {|[*] --> a|}"), "f: no initial state is marked"},
		{"group without a beginning", diagram("[*] --> a|a --> g|state g {|b|}"), `f:3: the arrow enters "g", which does not say`},
		{"state in two groups", diagram("state g {|a|}|state h {|b --> a|}"), `f:6: "a" is both in "g" and in "h"`},
		{"choice without branches", diagram("[*] --> a|a --> c|state c <<choice>>"), `f:3: no arrow leaves the choice "c"`},
		{"circle of choices", diagram("[*] --> a|a --> c|state c <<choice>>|state d <<choice>>|c --> d|d --> c"), `f:7: the arrow leads back to "c"`},
		{"group that begins with itself", diagram("[*] --> g|state g {|a|[*] --> g|}"), `f:5: the arrow leads back to "g"`},
		{"choice with members", diagram("state c <<choice>>|state c {"), `f:3: line 2 declares "c" as another kind`},
		{"target called like the internal action", diagram("[*] --> a|a --> i"), `f:3: the arrow has no action, and the name of its target, "i"`},
		{"regions", diagram("state g {|a|--|b|}"), "f:4: an instance is in one state at a time, so it cannot be in concurrent regions"},
		{"fork", diagram("state f <<fork>>"), "f:2: an instance is in one state at a time, so it cannot fork or join"},
		{"join", diagram("state f [[join]]"), "f:2: an instance is in one state at a time, so it cannot fork or join"},
		{"history", diagram("state h <<history>>"), "f:2: this kind of state is not known"},
		{"open brace", diagram("[*] --> a|state g {|a"), "f:3: the block that begins here does not end"},
		{"brace too many", diagram("[*] --> a|}"), "f:3: this brace closes nothing"},
		{"group in one line", diagram("state g { a }"), "f:2: the line goes on after the brace"},
		{"two diagrams", "```mermaid\n" + diagram("[*] --> a") + "```\n```mermaid\n" + diagram("[*] --> a"), "f:6: a second state diagram begins, the first one in line 2"},
		{"diagram outside of a block", "text\n" + diagram("[*] --> a"), "f:1: this is not a Mermaid state diagram"},
		{"too many groups", diagram(strings.Repeat("state g {|", maxBranching+1)), "f:1002: there are more than 1000 choices"},
		{"too many transitions from a group", diagram("[*] --> a|state g {|a|b|c|}|g --> a : x|g --> b : y"), "f:9: there are more than 5 transitions"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Read("f", strings.NewReader(tt.text), Mermaid, Options{MaxTransitions: 5})
			if err == nil || !strings.HasPrefix(err.Error(), tt.want) {
				t.Errorf("got  %v\nwant %s", err, tt.want)
			}
		})
	}
}

func TestNotesOnDiagrams(t *testing.T) {
	for text, want := range map[string][]string{
		"[*] --> a|a : a|state \"B\" as b|b : text|a --> b : x|b --> [*]": nil,
		"[*] --> a : new|a : text|a --> b|b --> g|state g {|[*] --> d : if so|d --> e : x|}|g --> [*] : drop": {
			`2: the label at the beginning is not an action`,
			`3: the state is called "a", not by its description`,
			`4: the arrow has no label, so its action is called like its target, "b"`,
			`7: the label is not checked as a condition, and is the action only if no arrow before it has one`,
			`10: the label on the way to the end is an action, which leads to a state "[*]"`,
			`10: the arrow leaves "g" from any of its states (d, e)`,
		},
		"[*] --> a|a --> b : read/write|b --> c : refund [amount <= paid]|c --> a : close / send mail": {
			`4: the whole label is the action's name: a part in brackets is not checked as a condition, and one after a slash is no effect; likewise in 1 more line`,
		},
		"[*] --> a|a --> b|b --> c|c --> a": {`3: the arrow has no label, so its action is called like its target, "b"; likewise in 2 more lines`},
	} {
		var got []string
		note := func(n Note) { got = append(got, fmt.Sprintf("%d: %s", n.Line, n.Message)) }
		if _, err := Read("f", strings.NewReader(diagram(text)), Mermaid, Options{Note: note}); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %v\ngot  %q\nwant %q", text, err, got, want)
		}
	}
}
