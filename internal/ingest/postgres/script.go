package postgres

import (
	"fmt"
	"strings"
	"unicode"
)

const (
	// quietWait limits each wait for a lock that holds up no query. It is above the default deadlock_timeout of one second, after
	// which autovacuum gives way.
	quietWait = "2s"
	// exclusiveWait limits the waits for all exclusive locks together. It is below that deadlock_timeout, so the script has given up
	// before PostgreSQL would cancel a transaction of the application.
	exclusiveWait = "800 ms"
)

// A script is SQL that changes a database. Spex prints it, and a person runs it.
//
// It is a single DO statement, which is atomic in every client. BEGIN and COMMIT are not: psql with ON_ERROR_ROLLBACK goes on after an error.
type script struct {
	// statements take no lock that holds up a query.
	statements []string
	// identities come last, so that their exclusive locks are held for the shortest time.
	identities []identityChange
}

// An identityChange sets the replica identity of a table. Both fields are SQL.
type identityChange struct{ table, identity string }

func (s *script) add(format string, args ...any) {
	s.statements = append(s.statements, fmt.Sprintf(format, args...))
}

// refuseIf has the script fail if a query finds a row.
func (s *script) refuseIf(query, message string) {
	s.add("IF EXISTS (%s) THEN", query)
	s.add("  RAISE USING MESSAGE = %s;", printedText(message))
	s.add("END IF;")
}

// lines returns the SQL, or nil if the script has nothing to do.
func (s *script) lines() []string {
	if len(s.statements)+len(s.identities) == 0 {
		return nil
	}
	var body []string
	if len(s.identities) > 0 {
		body = append(body, "DECLARE", "  altered text;", "  deadline timestamptz;")
	}
	body = append(body, "BEGIN", "  SET LOCAL lock_timeout = '"+quietWait+"';")
	for _, line := range append(s.statements, s.identityLines()...) {
		body = append(body, "  "+line)
	}
	tag := "$spex$"
	for n := 2; strings.Contains(strings.Join(body, "\n"), tag); n++ {
		tag = fmt.Sprintf("$spex%d$", n)
	}
	return append(append([]string{"DO " + tag}, body...), "END "+tag+";")
}

// identityLines takes all locks first. A plain lock_timeout would begin anew for each table, while the earlier tables stay locked.
func (s *script) identityLines() []string {
	if len(s.identities) == 0 {
		return nil
	}
	var only, texts, alters []string
	for _, c := range s.identities {
		only = append(only, "ONLY "+c.table)
		texts = append(texts, printedText(c.table))
		alters = append(alters, "ALTER TABLE "+c.table+" REPLICA IDENTITY "+c.identity+";")
	}
	lines := []string{
		"-- This lock waits for VACUUM, and holds up no query.",
		"LOCK " + strings.Join(only, ", ") + " IN SHARE UPDATE EXCLUSIVE MODE;",
		"-- The next locks hold up queries. They share one deadline, and end with the session if the client does not commit.",
		"SET LOCAL idle_in_transaction_session_timeout = '" + exclusiveWait + "';",
		"deadline := clock_timestamp() + interval '" + exclusiveWait + "';",
		"FOREACH altered IN ARRAY ARRAY[" + strings.Join(texts, ", ") + "] LOOP",
		"  PERFORM set_config('lock_timeout', greatest(1, 1000 * extract(epoch FROM deadline - clock_timestamp()))::int::text, true);",
		"  EXECUTE 'LOCK ONLY ' || altered || ' IN ACCESS EXCLUSIVE MODE';",
		"END LOOP;",
	}
	return append(lines, alters...)
}

// commented turns lines into comments of SQL. A line break in a name cannot end such a comment.
func commented(lines ...string) (comments []string) {
	for _, line := range lines {
		comments = append(comments, strings.TrimRight("-- "+escapeHidden(line, `\U%08X`), " "))
	}
	return comments
}

// printedName quotes a name for SQL that a person copies from a terminal, so the result has only visible characters.
func printedName(name string) string {
	if !strings.ContainsFunc(name, isHidden) {
		return identifier(name)
	}
	return "U&" + identifier(escapeHidden(strings.ReplaceAll(name, `\`, `\\`), `\+%06X`))
}

// printedTable is printedName for a table with its schema.
func printedTable(schema, name string) string { return printedName(schema) + "." + printedName(name) }

// printedText is printedName for a text. The result does not depend on standard_conforming_strings.
func printedText(text string) string {
	escaped := escapeHidden(strings.ReplaceAll(text, `\`, `\\`), `\U%08X`)
	if escaped == text {
		return literal(text)
	}
	return "E" + literal(escaped)
}

func isHidden(r rune) bool { return !unicode.IsPrint(r) }

// escapeHidden writes the number of each hidden character in a format.
func escapeHidden(text, format string) string {
	var b strings.Builder
	for _, r := range text {
		if isHidden(r) {
			fmt.Fprintf(&b, format, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
