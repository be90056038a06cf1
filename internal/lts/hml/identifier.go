package hml

import (
	"strconv"
	"strings"
)

// Identifier returns the name that an action has in formulas for mCRL2, where actions are identifiers, with or without
// arguments as in send(d1), joined by | in multi-actions. Such a name stays as it is. Others get one that no other action
// has: pay now becomes pay_now'.
func Identifier(name string) string {
	if !multiAction(name) {
		return standIn(name)
	}
	if before, ok := standsFor(name); ok && Identifier(before) == name {
		return standIn(name)
	}
	return name
}

// standIn writes blanks as _, and what cannot be in an identifier as its number between single quotes. If that leaves an
// identifier without a quote, one follows, so that it differs from all usual names.
func standIn(name string) string {
	var b strings.Builder
	for i, r := range name {
		switch {
		case r == ' ' && i > 0:
			b.WriteByte('_')
		case r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' && i > 0:
			b.WriteRune(r)
		default:
			if i == 0 {
				b.WriteByte('_') // an identifier begins with a letter
			}
			b.WriteString("'" + strconv.FormatInt(int64(r), 16) + "'")
		}
	}
	if out := b.String(); strings.Contains(out, "'") {
		return out
	}
	return b.String() + "'"
}

// standsFor returns the name for which an identifier may stand in. ok is false if there is none.
func standsFor(id string) (name string, ok bool) {
	if !strings.Contains(id, "'") {
		return "", false
	}
	if strings.Count(id, "'") == 1 {
		return strings.ReplaceAll(strings.TrimSuffix(id, "'"), "_", " "), strings.HasSuffix(id, "'")
	}
	var b strings.Builder
	for i, part := range strings.Split(id, "'") {
		if i%2 == 0 {
			if i == 0 && part == "_" {
				part = ""
			}
			b.WriteString(strings.ReplaceAll(part, "_", " "))
			continue
		}
		r, err := strconv.ParseInt(part, 16, 32)
		if err != nil {
			return "", false
		}
		b.WriteRune(rune(r))
	}
	return b.String(), true
}
