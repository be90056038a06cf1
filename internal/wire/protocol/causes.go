package protocol

import (
	"net/url"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// This file writes the causes of a message into its headers, and reads them back. The causes
// are the steps in Spex that the message follows from. They are one member of the W3C header
// `baggage`, which programs and brokers forward together with a trace.
//
// After the percent-encoding of the header is removed, the member's value is a list of pairs,
// INSTANCE=REQUEST&INSTANCE=REQUEST. A pair has the identifier of an instance and the request id of
// one of its steps. A namespace other than the default one stands before the identifier:
// NAMESPACE/INSTANCE. Each of these texts is percent-encoded separately.

const (
	// CausesHeader is the name of the header with the causes.
	CausesHeader = "baggage"
	// member is the name of Spex's member in the header.
	member = "spex"
	// MaxCauseInstances bounds the instances in one header, and MaxCauses the steps of each instance. The
	// API accepts up to MaxCauses causes for a step.
	MaxCauseInstances = 16
	MaxCauses         = 16
	// maxHeader is the length up to which the W3C standard requires programs to forward this
	// header. maxMember is the greatest length of Spex's member.
	maxHeader = 8192
	maxMember = 4096
	// defaultNamespace is the namespace of a pair that names none.
	defaultNamespace = "default"
)

// Causes has the latest steps of one instance, as causes of a message.
type Causes struct {
	// Namespace is never empty.
	Namespace, ID string
	// Requests are the request ids of these steps.
	Requests []string
}

// ParseCauses reads the causes from the header, in the order of the list that WriteCauses received. It
// skips what is not valid, since any program may have written the header.
func ParseCauses(header string) []Causes {
	var list []Causes
	for m := range strings.SplitSeq(header, ",") {
		name, value, _ := strings.Cut(m, "=")
		if strings.TrimSpace(name) != member {
			continue
		}
		value, _, _ = strings.Cut(value, ";")
		value, err := url.PathUnescape(strings.TrimSpace(value))
		if err != nil {
			continue
		}
		for pair := range strings.SplitSeq(value, "&") {
			if namespace, id, request, ok := parsePair(pair); ok {
				list = add(list, namespace, id, request)
			}
		}
	}
	slices.Reverse(list)
	return list
}

func parsePair(pair string) (namespace, id, request string, ok bool) {
	of, request, _ := strings.Cut(pair, "=")
	namespace, id, named := strings.Cut(of, "/")
	if !named {
		namespace, id = defaultNamespace, of
	}
	for _, text := range []*string{&namespace, &id, &request} {
		plain, err := url.PathUnescape(*text)
		if err != nil {
			return "", "", "", false
		}
		*text = plain
	}
	ok = namespace != "" && spec.CheckIdentifier("id", id) == nil && request != "" && spec.CheckRequestID("request_id", request) == nil
	return namespace, id, request, ok
}

func add(list []Causes, namespace, id, request string) []Causes {
	i := slices.IndexFunc(list, func(o Causes) bool { return o.Namespace == namespace && o.ID == id })
	if i < 0 {
		if len(list) == MaxCauseInstances {
			return list
		}
		i, list = len(list), append(list, Causes{Namespace: namespace, ID: id})
	}
	if len(list[i].Requests) < MaxCauses && !slices.Contains(list[i].Requests, request) {
		list[i].Requests = append(list[i].Requests, request)
	}
	return list
}

// WriteCauses returns the header with the causes in list. They replace the causes that the header had. If
// there is no room for the whole list, its last elements have precedence.
func WriteCauses(header string, list []Causes) string {
	var others []string
	for m := range strings.SplitSeq(header, ",") {
		name, _, _ := strings.Cut(m, "=")
		if name = strings.TrimSpace(name); name != "" && name != member {
			others = append(others, strings.TrimSpace(m))
		}
	}
	rest := strings.Join(others, ",")
	room := min(maxMember, maxHeader-len(rest)-1)
	value := ""
	for _, of := range slices.Backward(list) {
		for _, request := range of.Requests {
			pair := encode(of.ID) + "=" + encode(request)
			if of.Namespace != defaultNamespace {
				pair = encode(of.Namespace) + "/" + pair
			}
			if value != "" {
				pair = "&" + pair
			}
			// The standard allows a bare "=", but some libraries cut the value there. Others encode "=", "&" and "/"
			// themselves, and then drop a member that has become too long.
			pair = encode(pair)
			if len(member+"="+value+pair) <= room {
				value += pair
			}
		}
	}
	switch {
	case value == "":
		return rest
	case rest == "":
		return member + "=" + value
	}
	return rest + "," + member + "=" + value
}

// encode escapes every character that has a meaning in the pairs or in the header. It also
// escapes the plus sign, which some programs read as a space.
func encode(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }
