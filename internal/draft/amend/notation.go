package amend

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// transitionNotation is the style in which a document writes the elements of a list of transitions, so that new ones can match it: [unpaid,
// pay, paid], or a map with from, action and to.
type transitionNotation struct {
	// keys has from, action and to in the order in which the maps have them. It is empty if transitions are written as lists.
	keys []string
	// tall is set if each field of a map has its own line.
	tall bool
	json bool
}

// notationOf returns the notation of the last transition of a list that is written with from and to.
func notationOf(list *yaml.Node, isJSON bool) transitionNotation {
	form := transitionNotation{json: isJSON}
	for _, n := range slices.Backward(list.Content) {
		if n.Kind == yaml.SequenceNode {
			break
		}
		if from, _ := field(n, "from"); from != nil {
			for i := 0; i < len(n.Content); i += 2 {
				form.keys = append(form.keys, n.Content[i].Value)
			}
			form.tall = n.Style&yaml.FlowStyle == 0
			break
		}
	}
	return form
}

// element formats l as an element of a list of transitions, without a dash and without indentation.
func (f transitionNotation) element(l transitionLine) string {
	keys, values := f.keys, map[string]string{"from": f.scalar(l.From), "action": f.scalar(l.Action), "to": f.scalar(l.To), "in": "[" + f.scalar(l.From) + "]"}
	if l.stays {
		keys = []string{"action", "in"}
	} else if len(keys) == 0 {
		return "[" + values["from"] + ", " + values["action"] + ", " + values["to"] + "]"
	}
	fields := make([]string, len(keys))
	for i, key := range keys {
		fields[i] = f.scalar(key) + ": " + values[key]
	}
	if f.tall {
		return strings.Join(fields, "\n")
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

// scalar formats a text as a YAML or JSON value, quoted as needed to be valid inside brackets.
func (f transitionNotation) scalar(v string) string {
	if f.json {
		text, _ := json.Marshal(v) // cannot fail for a string
		return string(text)
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: v}
	if strings.ContainsFunc(v, func(r rune) bool { return !unicode.IsPrint(r) }) {
		n.Style = yaml.DoubleQuotedStyle
	}
	text, _ := yaml.Marshal(&yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle, Content: []*yaml.Node{n}}) // cannot fail
	return strings.TrimSuffix(strings.TrimPrefix(string(text), "["), "]\n")
}

// comment returns a line break followed by the indented comment of lines[i]. It returns "" if there is no comment, if the line before has
// the same one, or if the document is JSON.
func (f transitionNotation) comment(lines []transitionLine, i int, indent string) string {
	if f.json || lines[i].comment == "" || i > 0 && lines[i].comment == lines[i-1].comment {
		return ""
	}
	return "\n" + indent + "# " + oneLine(lines[i].comment)
}

// oneLine replaces line breaks and other unprintable characters with single spaces, so that the text fits into one YAML comment.
func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
}
