package arbiter

// A Wrapper is a [Store] around another one, for example to measure or log its calls:
//
//	type measured struct{ arbiter.Store }
//
//	func (m measured) Unwrap() arbiter.Store { return m.Store }
//
// A member uses [As] to find what a store can do beyond Load and Swap. So a wrapper needs only the methods that
// it wants to see. To see the reads of the record, it implements [PrimaryStore], and to see those of finished work,
// [WorkStore]. Other calls go straight to the inner store, so a wrapper that changes the content needs all of them.
type Wrapper interface {
	Store

	// Unwrap returns the inner store.
	Unwrap() Store
}

// As returns the outermost layer of a store that is a T. It follows [Wrapper.Unwrap].
func As[T any](store Store) (layer T, found bool) {
	for {
		if layer, found = store.(T); found {
			return layer, true
		}
		wrapper, wraps := store.(Wrapper)
		if !wraps {
			return layer, false
		}
		store = wrapper.Unwrap()
	}
}
