package outbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/google/uuid"

	"github.com/spexio/spex/internal/ingest/source"
)

// Many databases are called "app". The first keeps that name as a source, and each further one gets a suffix.

const (
	// nameRow is the number of the row whose id stands for the table. Its step is nameText, and the name of the source if that has a suffix.
	nameRow  = -2
	nameText = "Keep this row. It tells this outbox from others. "
	// maxPlainName leaves room for the suffix in the name of a source.
	maxPlainName = 110
)

// An identity tells outboxes apart. A failover or a move changes the place, and a truncation the id.
type identity struct {
	ID    string `json:"id"`
	Place string `json:"place"`
}

// isForeignTo reports whether two identities are of unrelated tables.
func (i identity) isForeignTo(other identity) bool {
	return i.ID != "" && i.ID != other.ID && i.Place != other.Place
}

// A namer finds the name of the source. It is for one goroutine.
type namer struct {
	session *session
	sink    source.Receiver
	options source.Options
	// name and table are the result of the last search.
	name  string
	table identity
}

// find gives the sink the name of the table, and returns the memo under that name.
func (n *namer) find(ctx context.Context) (memo, error) {
	table, stored, err := n.session.identify(ctx)
	if err != nil {
		return memo{}, err
	}
	name := n.options.Name
	prefix := strings.ToValidUTF8(name[:min(len(name), maxPlainName)], "") + "."
	switch {
	case strings.HasPrefix(stored, storable(prefix)):
		name = prefix + stored[len(storable(prefix)):]
	case n.name != "": // the table of a running relay may have been replaced
		name = n.name
	}
	n.sink.Rename(name)
	m, err := recall(ctx, n.options.Memory)
	if err == nil && m.Table.isForeignTo(table) && m.Table.ID != n.table.ID {
		name = prefix + table.Place
		n.options.Log.Warn("another database has an outbox with this name, so this one is a source of its own. To choose its name, set --outbox-name",
			"taken", n.options.Name, "source", name)
		n.sink.Rename(name)
		m, err = recall(ctx, n.options.Memory)
	}
	if s := n.session; err == nil && name != n.options.Name && storable(name) != stored {
		_, err = s.run(ctx, "update %s set step = %s where n = %d", s.quoted, s.literal(nameText+storable(name)), nameRow)
	}
	n.name, n.table = name, table
	return m, err
}

// identify returns the identity of the table, and the name in its row.
func (s *session) identify(ctx context.Context) (table identity, name string, err error) {
	_, err = s.run(ctx, "insert into %s (n, id, step) values (%d, %s, %s) %s", s.quoted, nameRow, s.literal(uuid.NewString()), s.literal(nameText), s.unlessThere)
	if err != nil {
		return table, "", err
	}
	const ask = "select id, step, %s from %s where n = %d"
	found, err := s.run(ctx, ask, s.installation, s.quoted, nameRow)
	if err != nil { // a managed server may hide it
		found, err = s.run(ctx, ask, s.server, s.quoted, nameRow)
	}
	if err != nil {
		return table, "", err
	}
	if len(found) == 0 {
		return table, "", errOwnRowHidden
	}
	place := xxhash.Sum64String(strings.Join([]string{found[0][2], s.database, s.name}, "\n"))
	return identity{found[0][0], fmt.Sprintf("%08x", uint32(place))}, strings.TrimPrefix(found[0][1], nameText), nil
}

var errOwnRowHidden = errors.New("the relay cannot see its own row: look for a policy or a trigger on the table")
