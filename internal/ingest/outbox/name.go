package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/google/uuid"

	"github.com/spexio/spex/internal/ingest/source"
)

// Many databases are called "app". One that finds another relay at work under that name gets a suffix, and keeps it. If no relay works
// under the name, the database has replaced the earlier one, and takes the name over. Otherwise the earlier watermark would stand for ever.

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

// A namer finds the name of the source. It is for one goroutine.
type namer struct {
	session *session
	sink    source.Receiver
	options source.Options
	// holder stands for this copy of the relay. It is empty before the relay reads.
	holder string
	// name and table are the result of the last search.
	name  string
	table identity
}

// find gives the sink the name of the table, and returns the memo under that name.
func (n *namer) find(ctx context.Context) (memo, error) {
	s := n.session
	table, stored, err := s.identify(ctx)
	if err != nil {
		return memo{}, err
	}
	if err := n.choose(ctx, table, stored); err != nil {
		return memo{}, err
	}
	if n.name != n.options.Name && storable(n.name) != stored {
		_, err := s.run(ctx, "update %s set step = %s where n = %d", s.quoted, s.literal(nameText+storable(n.name)), nameRow)
		if err != nil {
			return memo{}, err
		}
	}
	return recall(ctx, n.options.Memory)
}

// choose sets the name of a table, whose row has the name stored.
func (n *namer) choose(ctx context.Context, table identity, stored string) error {
	plain := n.options.Name
	prefix := strings.ToValidUTF8(plain[:min(len(plain), maxPlainName)], "") + "."
	n.table = table
	n.name = cmp.Or(n.name, plain) // a running relay keeps its name if its table is replaced
	if suffix, has := strings.CutPrefix(stored, storable(prefix)); has {
		n.name = prefix + suffix
	}
	n.sink.Rename(n.name)
	suffixed := prefix + table.Place
	needed, err := n.needsSuffix(ctx, suffixed)
	if err != nil || !needed {
		return err
	}
	n.options.Log.Warn("the outbox of another database has this name, so this one is a source of its own. If it replaces the other one, "+
		"stop the other relay and run 'spex ingest release "+n.name+"': deadlines and notifications wait for that source", "source", suffixed)
	n.name = suffixed
	n.sink.Rename(n.name)
	return nil
}

// needsSuffix reports whether the table has to leave its present name to another database.
func (n *namer) needsSuffix(ctx context.Context, suffixed string) (bool, error) {
	if foreign, err := n.hasForeignMemo(ctx); err != nil || !foreign {
		return false, err
	}
	// A truncation removes the stored name. The watermark under the suffix must go on all the same.
	if hadSuffix, err := n.sink.HasMemo(ctx, suffixed); err != nil || hadSuffix {
		return hadSuffix, err
	}
	if hasRival, err := n.sink.HasRival(ctx); err != nil || !hasRival {
		return false, err
	}
	return n.hasForeignMemo(ctx) // the rival may be a copy of this relay that has taken the name over meanwhile
}

func (n *namer) hasForeignMemo(ctx context.Context) (bool, error) {
	m, err := recall(ctx, n.options.Memory)
	return m.isForeignTo(n.table, n.holder), err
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

var errOwnRowHidden = errors.New("the relay cannot see its own row: look for a policy or a trigger on the table, " +
	"or for a proxy that sends reads to a replica, since Spex needs the primary")
