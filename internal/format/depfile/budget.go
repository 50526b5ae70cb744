package depfile

import "io"

// maxWork is the budget of a file, with those that it includes. A unit takes about as long as
// matching a pattern against one byte. Decoding is not counted, because the size limits it.
// Readers pay for all that a file can make them repeat.
const maxWork = 3 * MaxBytes

// budget ends a read that takes too much work, or whose caller has left.
type budget struct {
	path string
	// cancelled is the Err method of the caller's context. It may be nil.
	cancelled func() error
	used      int
}

// spend pays for work before it is done. After an error, every later call fails too.
func (b *budget) spend(units int) error {
	if b.cancelled != nil {
		if err := b.cancelled(); err != nil {
			return err
		}
	}
	b.used += units
	if b.used > maxWork {
		return refuse(b.path, "list the packages of one environment instead, in pylock.toml or requirements.txt",
			"is over the limit of %d million steps to evaluate it", maxWork/1_000_000)
	}
	return nil
}

// check returns the error that ends the read, if there is one.
func (b *budget) check() error { return b.spend(0) }

// budgetReader stops a decoder when the read has ended.
type budgetReader struct {
	from   io.Reader
	budget *budget
}

func (r budgetReader) Read(p []byte) (int, error) {
	if err := r.budget.check(); err != nil {
		return 0, err
	}
	return r.from.Read(p)
}
