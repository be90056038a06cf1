// Package protocol has what clients and servers must agree on beyond the messages of the API: how causes and tokens travel, which
// steps are observations, and how pages add up.
//
// Package client imports it, so it must not depend on anything of a server.
package protocol
