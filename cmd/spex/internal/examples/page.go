package examples

import (
	"fmt"
	"regexp"
	"strings"
)

// Block is a block of code in a Markdown page.
type Block struct {
	// Line is the first line of Text.
	Line int
	Text string
}

// Section is a specification in a page, with the blocks of examples below it.
type Section struct {
	Spec     Block
	Examples []Block
}

var fence = regexp.MustCompile("^\\s*(```+|~~~+)\\s*([^\\s`]*)[^`]*$")

// Sections returns the specifications of a Markdown page that have examples. A block of the language trace belongs to the last block of
// the language yaml before it. If there is none, Spec is empty.
func Sections(file, page string) ([]Section, error) {
	all := []Section{{}}
	var open, language string
	var block Block
	var text strings.Builder
	number := 0
	for line := range strings.Lines(page) {
		number++
		m := fence.FindStringSubmatch(line)
		switch {
		case open == "" && m != nil:
			open, language, block.Line = m[1], m[2], number+1
			text.Reset()
		case open == "":
		case m == nil || m[2] != "" || !strings.HasPrefix(m[1], open):
			text.WriteString(line)
		default:
			open, block.Text = "", text.String()
			all = withBlock(all, language, block)
		}
	}
	if open != "" {
		return nil, fmt.Errorf("%s:%d: the block of code does not end (close it with %s)", file, block.Line-1, open)
	}
	var tested []Section
	for _, s := range all {
		if len(s.Examples) > 0 {
			tested = append(tested, s)
		}
	}
	return tested, nil
}

func withBlock(all []Section, language string, b Block) []Section {
	switch last := &all[len(all)-1]; strings.ToLower(language) {
	case "yaml", "yml":
		return append(all, Section{Spec: b})
	case "trace":
		last.Examples = append(last.Examples, b)
	}
	return all
}
