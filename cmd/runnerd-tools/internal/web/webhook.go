package web

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
)

// NewWebhook sets up the worker that posts notices to the operator's webhook.
func NewWebhook(w *toolkit.Worker) error {
	h := webhook{client: outbound.New(w.HTTP)}
	if err := w.Settings(&h.Service); err != nil {
		return err
	}
	toolkit.Handle(w, "notify", h.notify)
	return nil
}

type webhook struct {
	client outbound.Client
	toolspec.Service
}

func (h webhook) notify(ctx context.Context, call toolkit.Call, a toolspec.WebhookNotice) (toolkit.Result, error) {
	ctx, cancel := withTimeLimit(ctx)
	defer cancel()
	body, _ := json.Marshal(map[string]string{"agent": call.Agent, "project": call.Project, "title": a.Title, "body": a.Body})
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.URL, bytes.NewReader(body))
	if err != nil {
		return toolkit.Result{}, outbound.Failed("the webhook's URL is invalid")
	}
	req.Header.Set("Content-Type", "application/json")
	if key := outbound.Key(h.KeyVariable); key != "" {
		req.Header.Set("Authorization", "Bearer "+key)
	}
	res, err := h.client.RoundTrip(req)
	if err != nil {
		return toolkit.Result{}, err
	}
	defer res.Body.Close()
	if res.StatusCode/100 != 2 {
		return toolkit.Result{}, outbound.StatusError("the webhook", res.StatusCode)
	}
	return toolkit.Result{Value: map[string]bool{"delivered": true}, Text: []string{"delivered"}}, nil
}
