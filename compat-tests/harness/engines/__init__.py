"""A real Docker and a real Kubernetes, from the packages of Debian and conda-forge. They pull no image."""
