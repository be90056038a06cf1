package mapping

import "github.com/spexio/spex/internal/logs/eventlog"

// Notation returns what the mapping says about times and amounts.
func (m *Mapping) Notation() eventlog.Notation { return m.notation }
