package spec

import "go.yaml.in/yaml/v3"

var partFields = []string{"name", "initial_state", "transitions"}

// parts reads the parts of a specification as they are written; Validate checks them.
func (p *parser) parts(n *yaml.Node) ([]Part, error) {
	items, err := p.list("parts", n, MaxParts, "write parts as - {name: parcel, transitions: [...]}")
	if err != nil {
		return nil, err
	}
	if len(items) == 0 {
		return nil, p.fail(n, "parts is an empty list", "leave it out, or add parts")
	}
	out, total := make([]Part, len(items)), 0
	for i, item := range items {
		part := &out[i]
		var transitions system
		err := p.fields("a part", item, partFields, func(name string, _, value *yaml.Node) (err error) {
			switch name {
			case "name":
				part.Name, err = p.text(name, value)
			case "initial_state":
				part.InitialState, err = p.checked(name, value, CheckState)
			case "transitions":
				transitions, err = p.transitions(value)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		part.Stays = transitions.stays
		if part.Transitions, err = p.resolve(part.InitialState, transitions); err != nil {
			return nil, err
		}
		if total += len(part.Transitions); total > MaxTransitions {
			return nil, p.failField(n, tooManyInParts()) // at once, since aliases can repeat a long list
		}
	}
	return out, nil
}
