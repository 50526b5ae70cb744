// Package kubeapi calls Kubernetes within one namespace. It uses client-go's REST client, because
// the generated clients would link every API group.
package kubeapi

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
)

// Timeout limits each request.
const Timeout = 15 * time.Second

// Client reaches the objects of one namespace. A resource is a name such as "pods" or "jobs".
type Client struct {
	Namespace         string
	core, batch, apps *rest.RESTClient
}

// InCluster returns a client with the pod's service account and namespace.
func InCluster() (*Client, error) {
	cfg, err := rest.InClusterConfig()
	if err != nil {
		return nil, err
	}
	namespace, err := os.ReadFile(filepath.Join(filepath.Dir(cfg.BearerTokenFile), "namespace"))
	if err != nil {
		return nil, err
	}
	return New(*cfg, string(namespace))
}

// New returns a client of the server in cfg.
func New(cfg rest.Config, namespace string) (_ *Client, err error) {
	scheme := runtime.NewScheme()
	if err := errors.Join(corev1.AddToScheme(scheme), batchv1.AddToScheme(scheme), appsv1.AddToScheme(scheme)); err != nil {
		return nil, err
	}
	cfg.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	cfg.Timeout, cfg.QPS, cfg.Burst, cfg.UserAgent = Timeout, 20, 50, "skerry-kube"
	cfg.Proxy = http.ProxyURL(nil) // a site's proxy cannot reach the API server's address in the cluster
	group := func(path string, version schema.GroupVersion) (*rest.RESTClient, error) {
		cfg.APIPath, cfg.GroupVersion = path, &version
		return rest.RESTClientFor(&cfg)
	}
	c := &Client{Namespace: namespace}
	if c.core, err = group("/api", corev1.SchemeGroupVersion); err != nil {
		return nil, err
	}
	if c.apps, err = group("/apis", appsv1.SchemeGroupVersion); err != nil {
		return nil, err
	}
	c.batch, err = group("/apis", batchv1.SchemeGroupVersion)
	return c, err
}

func (c *Client) request(verb, resource string) *rest.Request {
	group := c.core
	switch resource {
	case "jobs":
		group = c.batch
	case "statefulsets":
		group = c.apps
	}
	return group.Verb(verb).Namespace(c.Namespace).Resource(resource)
}

// Get reads one object.
func (c *Client) Get(ctx context.Context, resource, name string, into runtime.Object) error {
	return c.request(http.MethodGet, resource).Name(name).Do(ctx).Into(into)
}

// List reads the objects that match the options' selectors.
func (c *Client) List(ctx context.Context, resource string, options metav1.ListOptions, into runtime.Object) error {
	return c.request(http.MethodGet, resource).Param("labelSelector", options.LabelSelector).Param("fieldSelector", options.FieldSelector).Do(ctx).Into(into)
}

// Create stores an object, and updates it from the response.
func (c *Client) Create(ctx context.Context, resource string, object runtime.Object) error {
	return c.request(http.MethodPost, resource).Body(object).Do(ctx).Into(object)
}

// Delete also deletes what the object owns. A missing object is no error.
func (c *Client) Delete(ctx context.Context, resource, name string) error {
	options := &metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationBackground)}
	err := c.request(http.MethodDelete, resource).Name(name).Body(options).Do(ctx).Error()
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// Secret reads one.
func (c *Client) Secret(ctx context.Context, name string) (*corev1.Secret, error) {
	secret := &corev1.Secret{}
	return secret, c.Get(ctx, "secrets", name, secret)
}

// UpdateSecret fails if the Secret has changed since it was read.
func (c *Client) UpdateSecret(ctx context.Context, secret *corev1.Secret) error {
	return c.request(http.MethodPut, "secrets").Name(secret.Name).Body(secret).Do(ctx).Into(secret)
}

// Replicas returns how many pods a StatefulSet wants. That is 0 during an uninstall, which
// deletes the StatefulSet, the pod's service account and its Role in any order.
func (c *Client) Replicas(ctx context.Context, statefulSet string) (int, error) {
	set := &appsv1.StatefulSet{}
	err := c.Get(ctx, "statefulsets", statefulSet, set)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
		return 0, nil
	}
	if err != nil || set.DeletionTimestamp != nil {
		return 0, err
	}
	return int(*set.Spec.Replicas), nil // the server sets a default
}

// HasClaim reports whether a PersistentVolumeClaim exists.
func (c *Client) HasClaim(ctx context.Context, name string) (bool, error) {
	err := c.Get(ctx, "persistentvolumeclaims", name, &corev1.PersistentVolumeClaim{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// LogTail returns the last lines of a container's log.
func (c *Client) LogTail(ctx context.Context, pod, container string) (string, error) {
	text, err := c.request(http.MethodGet, "pods").Name(pod).SubResource("log").
		Param("container", container).Param("tailLines", "60").Param("limitBytes", "65536").DoRaw(ctx)
	if err != nil {
		return "", err
	}
	return string(text), nil
}
