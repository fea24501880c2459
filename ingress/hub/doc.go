// Package hub embeds the nats-server that clients connect to. It is the only package of the product that
// imports nats-server.
//
// # Contract
//
// The server runs with JetStream off: the JetStream API is answered by the rest of ingress, through two
// connections per account that this package provides.
//
//	connection  for                                            obtained by
//	client      everything inbound; routing subjects under     Hub.Client
//	            $JS.API, $KV and $OBJ
//	leaf        deliveries and everything with a $JS. reply    Hub.Leaf
//
// # The user's configuration file
//
// Config.ConfigFile is an ordinary nats-server configuration. It is checked by nats-server itself first, so
// that its mistakes are reported with file and line. Then:
//
//	setting                          what happens
//	jetstream                        read (Hub.JetStream, Hub.Quotas), set to false; jetstream.go has each key
//	jetstream.domain                 each account gets JetStream's mappings to $JS.API (api.go)
//	accounts.X.jetstream             read (Account.JetStream, Hub.Quotas), set to false
//	tls, leafnodes.tls               also accept the hub's own key, for our connections (owntls.go)
//	accounts.X.limits                max_connections and max_leafnodes grow by every node's own connections
//	max_connections                  grows by our client connections
//	max_sub_tokens                   rejected if pull requests do not fit
//	accounts.X.users                 one service user is added, if authorization is on
//	authorization                    one service user for $G is added, if authorization is on
//	authorization.auth_callout       our users join auth_users
//	leafnodes                        our users join its authorization; a listener is added if it has none
//	listen, port, host, server_name  may be given in the file or in Config, not differently in both
//	cluster                          likewise for its name, listen and advertise; the other keys are kept
//	log_file, syslog                 have no effect: the server logs to Config.Log
//	operator, resolver, trusted_keys rejected: service users cannot be added to a JWT configuration
//	mqtt                             rejected: needs nats-server's own JetStream
//
// support.go has the other rejections and warnings. Everything else is kept. JetStream must be off in each account
// too: a server without JetStream that finds it on imports $JS.API.> from its system account into that account,
// and so does one that has routes and no accounts at all (the latter is prevented by registering one unused account).
//
// The hub turns authorization on only for an uplink or Config.ClientTokens. Without authorization, Holdfast also
// connects without credentials.
//
// # Limits meant for clients
//
// JetStream is an internal client of its server, bound by none of these. Our connections are ordinary ones, so
// ClientAccess.Exempt lifts max_subscriptions, max_payload, max_pending, max_control_line, write_deadline and the ping
// check from each of them (exempt.go). nats-server has no API for that: private.go sets the connection's own copies of
// the limits. Publishers are paused while a client connection or a route has a backlog (throttle.go), and so are
// the routes that feed it (routehold.go). The hub also opens the client port itself (listener.go), so that PauseClient
// can stop reading from a single client, and so that large uploads can take turns (uploads.go).
//
// A reload restores the limits for a moment. It closes a client connection that has max_subscriptions or more, which
// then reconnects.
//
// # Observing clients
//
// ObserveClients reports the subjects that each client publishes and subscribes to, so that a node without leaders can tell
// its JetStream clients from the others. It too uses unexported fields (activity.go).
//
// # Leafnode listener
//
//	the file has                       our link connects
//	no leafnode listener               to one on loopback, ephemeral port, credentials for each account
//	a listener with authorization      to it, with users added to its list (a single user becomes a list)
//	a listener without authorization   to it, as the service user of the account
//
// # Routes
//
// nats-server changes its explicit routes only by a reload. A reload checks every client's credentials again,
// one bcrypt evaluation each, and accepts no connection meanwhile. Hub.SetPeers therefore uses no explicit
// routes. While the route to a peer is down, the hub probes the peer's listener. Once the peer accepts it, the
// hub announces the peer on its own route listener, in the cluster protocol, and nats-server dials it as it
// would any server that it learns of. No message passes through these two short connections.
//
// With cluster.tls, a hashed cluster password, a negative cluster.pool_size or no_system_account in the file,
// SetPeers falls back to Hub.SetRoutes, which reloads.
//
// # Uplinks
//
// An uplink is a leafnode remote of a served account, from Config.UplinkURLs or from the file. The hub pings each one,
// closes it if the other server stays silent, and measures its backlog and speed (uplinkmeter.go). It accepts messages
// up to MaxUplinkPayload from it, whatever max_payload says. Hub.Uplinks reports the state and the last errors.
//
// With Config.UplinkURLs, or Config.Domain and a remote, the hub also rejects anonymous clients unless the file has a
// no_auth_user, limits messages to Config.UplinkMaxPayload and to the other server's max_payload, and appends any domain
// but DefaultDomain to the cluster name, unless the file sets that (attach.go). A file alone gets none of this, for
// compatibility with existing configurations.
//
// # The system account
//
// With JetStream off, nats-server tells its system account that there are no streams. After Hub.ServeSystem, the hub
// takes JSZ, HEALTHZ and RAFTZ from the server's internal subscriptions, so each request still gets one reply, and adds
// JetStream to the server's other replies (system.go, systemhooks.go). Who may send a request is up to nats-server.
//
// # Log lines as events
//
// nats-server has no hook for a new connection or a failed route handshake, so Config.HoldClients,
// Config.OnRouteRejected, the state of uplinks and the pause of publishers are driven by its log calls (serverlog.go).
// Their tests fail if an upgrade rewords these lines. No access control depends on them.
//
// # Failure
//
// nats-server reports some failures (a port in use) by a fatal log line. Here that never ends the process:
// before the server is ready it becomes the error of Start, afterwards it goes to Config.OnFatal.
package hub
