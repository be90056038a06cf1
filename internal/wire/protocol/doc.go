// Package protocol has what clients and servers must agree on beyond the messages of the API: how causes and tokens travel, which
// steps are observations, which requests need a strict server, how pages add up, and how the responses of older servers are read.
//
// Package client imports it, so it must not depend on anything of a server.
package protocol
