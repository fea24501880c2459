package console

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// agency has workflows that begin another call after a failure, as parallel branches do. Their bugs are fixed after one run.
type agency struct {
	album, photo, trip, tour, leg *holdfast.Task[string, string]

	mu   sync.Mutex
	runs map[string]int
}

func newAgency() *agency {
	workflow := func(name string) *holdfast.Task[string, string] {
		return holdfast.NewWorkflow[string, string]("AGENCY", name)
	}
	return &agency{
		album: workflow("album"), photo: workflow("photo"), trip: workflow("trip"),
		tour: workflow("tour"), leg: workflow("leg"), runs: make(map[string]int),
	}
}

func (a *agency) runStep(ctx context.Context, job *holdfast.Job, id, name string) error {
	_, err := holdfast.Step(ctx, job, name, func() (string, error) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.runs[id+" "+name]++
		if hasBug := name == "crop" || name == "book"; hasBug && a.runs[id+" "+name] == 1 {
			return "", holdfast.Permanent(errors.New("a bug"))
		}
		return name, nil
	})
	return err
}

func (a *agency) runAlbum(ctx context.Context, job *holdfast.Job, id string) (string, error) {
	_, err := holdfast.Map(ctx, job, "photos", a.photo, []string{id})
	return id, err
}

func (a *agency) runPhoto(ctx context.Context, job *holdfast.Job, id string) (string, error) {
	return id, cmp.Or(a.runStep(ctx, job, id, "crop"), a.runStep(ctx, job, id, "tag"))
}

func (a *agency) runTour(ctx context.Context, job *holdfast.Job, id string) (string, error) {
	_, err := holdfast.Map(ctx, job, "legs", a.leg, []string{id})
	return id, err
}

func (a *agency) runTrip(ctx context.Context, job *holdfast.Job, id string) (string, error) {
	_, err := a.runTour(ctx, job, id)
	if _, failed := errors.AsType[*holdfast.StepFailedError](err); err != nil && !failed {
		return "", err
	}
	return id, cmp.Or(err, a.runStep(ctx, job, id, "notify"))
}

func (a *agency) runLeg(ctx context.Context, job *holdfast.Job, id string) (string, error) {
	if err := a.runStep(ctx, job, id, "quote"); err != nil {
		return "", err
	}
	return id, a.runStep(ctx, job, id, "book")
}

func TestBrowserWithDefaultChoicesDuringLeaderChanges(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	cluster := start(t, 3, "--groups", "1")
	check(t, cluster.WaitReady(ctx))
	node, a := cluster.Nodes[0], newAgency()
	client, err := holdfast.Connect("nats://"+node.Client, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	check(t, err)
	defer client.Close()
	for task, ids := range map[*holdfast.Task[string, string]][]string{
		a.album: {"album-1", "album-2", "album-3"}, a.trip: {"trip-1", "trip-2", "trip-3", "trip-4"}, a.tour: {"tour-1"},
	} {
		for _, id := range ids {
			_, err = task.Enqueue(ctx, client, id, holdfast.ID(id))
			check(t, err)
		}
	}
	stopped := make(chan error, 1)
	go func() {
		stopped <- client.Work(ctx, holdfast.Worker{}, a.album.Handle(a.runAlbum), a.photo.Handle(a.runPhoto),
			a.trip.Handle(a.runTrip), a.tour.Handle(a.runTour), a.leg.Handle(a.runLeg))
	}()
	runScript(ctx, t, "defaults.mjs", "AGENCY="+node.Admin+","+node.Client)
	cancel()
	check(t, <-stopped)
	for name, want := range map[string]int{
		"album-1 crop": 2, "album-1 tag": 1, "album-2 tag": 1, "trip-1 quote": 1, "trip-1 book": 2, "trip-1 notify": 1,
		"trip-2 quote": 2, "trip-2 notify": 1, "tour-1 quote": 2, "trip-3 book": 2, "trip-3 notify": 2, "trip-4 book": 2,
	} {
		if a.runs[name] != want {
			t.Errorf("%s ran %d times, want %d", name, a.runs[name], want)
		}
	}
}
