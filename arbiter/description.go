package arbiter

import "context"

// A DescribedStore is a [Store] that tells a member about itself. The stores of this package are such.
type DescribedStore interface {
	Store

	// Describe must not block, or contact the store's server.
	Describe() Description
}

// A Description is what a member knows about its store. The zero value is safe for any store.
type Description struct {
	// Name is the record's name. It lets a user of the raftlock command choose among several clusters.
	Name string

	// Invalid says what is wrong with the store's arguments. A member does not start with such a store.
	Invalid error

	// Warnings are logged once each. A store may add one later, when it has seen its server.
	Warnings []string

	// KeepsSecrets lets instances without a secret generate one, and admit whoever can write the record.
	KeepsSecrets bool

	// Local says that all instances run on this machine, as with SQLite.
	Local bool

	// Location is the same after a restart, and differs for another database or record. It is "" if that is
	// not known. Only with a location does an instance adopt the log of a crashed predecessor.
	Location string

	// Route, unless it is nil, helps an instance to choose its address. client is the address from which the
	// server sees the connection, which is another machine's behind NAT or a pooler. server is the host that
	// the store has dialled. Each is "" if it is not known.
	Route func(context.Context) (client, server string)
}

// Describe returns the description of a store, also through wrappers. It is zero if the store has none, or is nil.
func Describe(store Store) Description {
	if described, ok := As[DescribedStore](store); ok {
		return described.Describe()
	}
	return Description{}
}
