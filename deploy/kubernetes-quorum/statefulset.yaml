# What differs from the brokers of other controllers.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla
spec:
  # No voter is ready before the others run.
  podManagementPolicy: Parallel
  # The addresses of services.yaml outlive the pods.
  minReadySeconds: null
  template:
    spec:
      containers:
        - name: ottla
          env:
            # It comes first, because the next one refers to it.
            - name: NAMESPACE
            - name: OTTLA_HOST_ALIASES
              value: >-
                ottla-1.ottla-brokers=ottla-1-internal,
                ottla-1.ottla-brokers.$(NAMESPACE).svc=ottla-1-internal.$(NAMESPACE).svc,
                ottla-2.ottla-brokers=ottla-2-internal,
                ottla-2.ottla-brokers.$(NAMESPACE).svc=ottla-2-internal.$(NAMESPACE).svc,
                ottla-3.ottla-brokers=ottla-3-internal,
                ottla-3.ottla-brokers.$(NAMESPACE).svc=ottla-3-internal.$(NAMESPACE).svc
            - name: OTTLA_ADVERTISE_ALIASES
              value: "true"
          ports:
            - name: controller
              containerPort: 9093
