package ltsfile

import (
	"bytes"
	"fmt"
)

// mermaidPage finds the state diagram in a file: the whole file if that begins with the header, and
// otherwise one fenced block of Markdown.
type mermaidPage struct {
	// begun is true after the first line that is neither blank nor a comment.
	begun bool
	// prose is the error for a file that does not begin with the header, should it have no diagram.
	prose error
	// fence is the run of backticks or tildes that opened the current block; empty outside of blocks.
	fence []byte
	// header is the line of the header, or 0 before it. inside is true from there to the end of the diagram.
	header int
	inside bool
}

// inDiagram takes the next line that is not blank, and reports whether it is a statement of the diagram.
func (g *mermaidPage) inDiagram(src *source, line []byte) (bool, error) {
	g.begun = true
	if isMermaidHeader(line) {
		if g.header > 0 {
			return false, src.fail(src.line, line, fmt.Sprintf("a second state diagram begins, the first one in line %d", g.header), "give each diagram a file of its own")
		}
		if g.prose == nil || len(g.fence) > 0 {
			g.header, g.inside = src.line, true
		}
		return false, nil
	}
	if g.prose == nil {
		if g.inside {
			return true, nil
		}
		g.prose = src.fail(src.line, line, "this is not a Mermaid state diagram", mermaidHint)
	}
	switch fence := fenceOf(line); {
	case len(g.fence) == 0:
		g.fence = bytes.Clone(fence)
	case len(fence) == len(line) && bytes.HasPrefix(fence, g.fence):
		g.fence, g.inside = nil, false
	}
	return g.inside, nil
}

// checkFound returns an error if the file had no diagram.
func (g *mermaidPage) checkFound(src *source) error {
	switch {
	case g.header > 0:
		return nil
	case g.prose != nil:
		return g.prose
	}
	return src.fail(max(src.line, 1), nil, "the file is empty", mermaidHint)
}

func isMermaidHeader(line []byte) bool {
	rest, ok := bytes.CutPrefix(line, []byte("stateDiagram"))
	if !ok {
		return false
	}
	rest = withoutComment(bytes.TrimPrefix(rest, []byte("-v2")))
	return len(rest) == 0 || string(rest) == ";"
}

// fenceOf returns the three or more backticks or tildes with which a line opens or closes a block, or nil.
func fenceOf(line []byte) []byte {
	if line[0] != '`' && line[0] != '~' {
		return nil
	}
	rest := bytes.TrimLeft(line, string(line[:1]))
	if n := len(line) - len(rest); n >= 3 && bytes.IndexByte(rest, '`') < 0 {
		return line[:n]
	}
	return nil
}
