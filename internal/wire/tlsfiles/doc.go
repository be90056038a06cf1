// Package tlsfiles protects connections with certificates, keys and authorities from PEM files. It
// reads the files again while the program runs, and keeps the former ones while new ones do not fit
// together. Its errors name the address, the file, the names of the certificate, and its end. It also makes
// the certificates of a cluster.
//
// Nodes authenticate each other with mutual TLS (mTLS). A node's certificate proves a role, not which node it is: it
// has a DNS name (node.CLUSTER.spex) that follows from the cluster's name. So all nodes may share one, addresses may
// change, and a client's certificate of the same certificate authority (CA) opens no port for nodes. The messages name
// the sender, as without TLS.
//
//   - Files are read again, and a set is used only if it fits together. A node also refuses files with which the other
//     nodes would refuse it. Each handshake builds its configuration from the current set, since the reload hooks of
//     crypto/tls cover certificates, not CAs.
//   - Sessions are not resumed: a resumed one would outlive the CA that its certificate came from.
//   - The first byte tells TLS from plain text, so a cluster changes over on its ports. There are three steps for nodes
//     and not two, because gossip sends the same message to all: nodes must understand encryption before the first one
//     encrypts. The last step, clients, exists because programs often change later than servers, and the port for nodes
//     should not wait for them.
//   - A client in plain text gets an error that names TLS, from a gRPC server without services. A node in plain text
//     gets seven bytes, a TLS alert: the port for nodes reads nothing of strangers.
//   - Keys of gossip are in their file alone. A stored copy could overrule it.
package tlsfiles
