package jsonrecords

import (
	"regexp"
	"strings"
)

// wrapped is a line of a program, or a piece of one, with what a container runtime has put around it.
type wrapped struct {
	text string
	// fields is an object with what the wrapper says besides the text: time, stream, container or attrs.
	fields Value
	// stderr tells the two streams apart, whose pieces may alternate. partial says that the line goes on in the next piece.
	stderr, partial bool
	// docker is the record of Docker that has the text. The other wrappers are prefixes.
	docker Value
	// platform is set for what Lambda itself says about a call.
	platform bool
}

// dockerLine recognises a record of Docker's log driver json-file. One with further keys is a record of some other program.
func dockerLine(v Value) (w wrapped, ok bool) {
	if !strings.Contains(string(v), `"std`) {
		return w, false
	}
	var text, stream, at Value
	w = wrapped{docker: v, fields: "{}"}
	for key, value := range v.All() {
		switch key {
		case "log":
			text = value
		case "stream":
			stream = value
		case "time":
			at = value
		case "attrs":
			w.fields = `{"attrs":` + value + "}"
		default:
			return w, false
		}
	}
	if w.stderr = stream == `"stderr"`; text.Kind() != String || at.Kind() != String || !w.stderr && stream != `"stdout"` {
		return w, false
	}
	w.text, w.fields = text.Text(), merged(`{"stream":`+stream+`,"time":`+at+"}", w.fields)
	w.partial = !strings.HasSuffix(w.text, "\n")
	return w, true
}

const (
	timeText = `(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)?)`
	colour   = `\x1b\[[0-9;]*m`
	callID   = `(?:[0-9a-f-]{36}|undefined|-)`
	level    = `(?i:trace|debug|info|warn|warning|error|fatal|critical|trce|dbug|fail|crit)`
)

var (
	// containerPrefix is that of docker compose logs, or of kubectl logs --prefix.
	containerPrefix = regexp.MustCompile(`^(?:(?:` + colour + `)*([A-Za-z0-9][\w.-]*) +\|(?: |$|` + colour + `)+|\[pod/([\w./-]+)\] )`)
	// timePrefix is that of the option --timestamps, or of aws logs tail, which adds the name of a log stream.
	timePrefix = regexp.MustCompile(`^` + timeText + ` (?:\d{4}/\d\d/\d\d/\S*\[[^\] ]+\][0-9a-f]+ )?`)
	// lambdaPrefix is that of the runtimes for Node.js and .NET, or for Python.
	lambdaPrefix = regexp.MustCompile(`^(?:` + timeText + `\t` + callID + `\t` + level + `\t|\[` + level + `\]\t` + timeText + `\t` + callID + `?\t)`)
	platformLine = regexp.MustCompile(`^(?:(?:START|END|REPORT) RequestId: |(?:INIT|RESTORE)_(?:START|REPORT) |XRAY TraceId: )`)
)

// criLine recognises a line of containerd or CRI-O, as Kubernetes keeps it: the time, the stream, P for a piece or F, and the text.
func criLine(line string) (w wrapped, ok bool) {
	at, rest, _ := strings.Cut(line, " ")
	stream, rest, _ := strings.Cut(rest, " ")
	tag, text, _ := strings.Cut(rest, " ")
	if tag != "P" && tag != "F" || stream != "stdout" && stream != "stderr" || len(at) < len("2006-01-02T15:04:05Z") || strings.Trim(at, "0123456789TZ:.+-") != "" {
		return w, false
	}
	return wrapped{text: text, fields: Value(`{"stream":"` + stream + `","time":"` + at + `"}`), stderr: stream == "stderr", partial: tag == "P"}, true
}

// prefixedLine recognises a line with the prefixes of Kubernetes, Compose, Lambda or a shipper.
func prefixedLine(line string) (w wrapped, ok bool) {
	if w, ok = criLine(line); ok {
		return w, true
	}
	if w, ok = shippedLine(line); ok {
		return w, true
	}
	w = wrapped{text: line, fields: "{}"}
	for _, p := range []struct {
		prefix *regexp.Regexp
		field  string
	}{{containerPrefix, "container"}, {timePrefix, "time"}, {lambdaPrefix, "time"}} {
		if found := p.prefix.FindStringSubmatch(w.text); found != nil {
			w.text, w.fields = w.text[len(found[0]):], w.fields.With(p.field, quoted(strings.Join(found[1:], "")))
		}
	}
	w.platform = platformLine.MatchString(w.text)
	return w, w.platform || len(w.text) < len(line)
}

// HasPrefixedLines reports whether the first bytes of a text are those of JSON Lines behind the prefixes of Kubernetes, Compose,
// Lambda or a shipper.
func HasPrefixedLines(head string) bool {
	first := true
	for line := range strings.Lines(head) {
		_, isCRI := criLine(line)
		w, ok := prefixedLine(line)
		switch {
		case isCRI, ok && beginsObject(w.text):
			return true
		case first && !ok && strings.Contains(line, "\t"): // the header of a table, whose rows may look like Lambda's
			return false
		}
		first = false
	}
	return false
}

// beginsObject reports whether a text is meant to be a record, although it may be cut off.
func beginsObject(text string) bool {
	rest, ok := strings.CutPrefix(strings.TrimLeft(text, space), "{")
	return ok && strings.HasPrefix(strings.TrimLeft(rest, space), `"`)
}

// IsOneLine reports whether two texts are the halves of one line with a record, or with a piece of one.
func IsOneLine(first, second string) bool {
	line := first + second
	if w, ok := prefixedLine(line); ok {
		if _, another := prefixedLine(second); w.partial {
			return !another
		}
		line = w.text
	}
	_, err := Parse(line)
	return err == nil
}
