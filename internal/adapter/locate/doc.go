// Package locate finds the members' client addresses, for an instance that is no member.
//
// Such an instance knows only the members' peer addresses. Before each connection it asks
// a member's peer port where that member serves clients:
//
//	locator := locate.New(cfg)
//	grpc.WithContextDialer(locator.Dial)
//
// Nothing is cached, so a member may come back at another client address. The peer port
// answers this one question, and gives no access to locks.
//
// For an instance with Join, Resolve finds the others, and OwnHost its own address.
package locate
