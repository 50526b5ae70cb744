package launch

import (
	"skerry.internal/internal/api/visit"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
)

// checkHomeTerms refuses a visitor if a reload or a restart has changed what it observes since this runner accepted it.
func (l *Launcher) checkHomeTerms(accepted *live.Visit) error {
	if accepted == nil {
		return nil
	}
	terms := &skerryv1.HomeTerms{}
	if err := visit.Decode(accepted.Terms, terms); err != nil {
		return err
	}
	if obstacle := accepted.Command.OtherContent(terms, l.cfg.Content()); obstacle != "" {
		return refuse("the visited runner has changed while the command waited there, so submit it again: %s", obstacle)
	}
	return nil
}
