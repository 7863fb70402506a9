# What differs from the brokers of other controllers.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla
spec:
  # No voter is ready before the others run.
  podManagementPolicy: Parallel
  template:
    spec:
      containers:
        - name: ottla
          ports:
            - name: controller
              containerPort: 9093
