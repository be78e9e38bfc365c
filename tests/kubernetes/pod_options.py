"""This module translates a pod of the API server into options of `podman run`, and prepares its volumes."""

import base64
import math
import os
import re
from pathlib import Path

from tests.kubernetes.control_plane import CORE, ControlPlane, Object

_KNOWN_FIELDS = {
    *("name", "image", "imagePullPolicy", "args", "workingDir", "env", "envFrom", "ports", "resources"),
    *("volumeMounts", "securityContext", "readinessProbe", "livenessProbe", "lifecycle"),
    *("terminationMessagePath", "terminationMessagePolicy"),
}


def pod_options(api: ControlPlane, pod: Object, directory: Path) -> list[str]:
    """Return the options, image and arguments of a pod's only container; its own files go to `directory`."""
    spec = pod["spec"]
    [container] = spec["containers"]
    assert container.keys() <= _KNOWN_FIELDS, "the tests would ignore a field of this container"
    assert "initContainers" not in spec
    user, limits = spec["securityContext"], container["securityContext"]
    variables = _variables(api, pod)
    options = [
        f"--hostname={pod['metadata']['name']}",
        f"--user={user['runAsUser']}:{user['runAsGroup']}",
        f"--read-only={limits['readOnlyRootFilesystem']}",
        *("--read-only-tmpfs=false", "--image-volume=ignore", "--no-healthcheck", "--http-proxy=false"),
        *(f"--cap-drop={name}" for name in limits["capabilities"]["drop"]),
        *(f"--env={name}={value}" for name, value in variables.items()),
    ]
    if not limits["allowPrivilegeEscalation"]:
        options.append("--security-opt=no-new-privileges")
    if "workingDir" in container:
        options.append(f"--workdir={container['workingDir']}")
    volumes = {volume["name"]: _volume(api, volume, directory, user["fsGroup"]) for volume in spec["volumes"]}
    for mount in container["volumeMounts"]:
        mode = "ro" if mount.get("readOnly") else "rw"
        options.append(f"--volume={volumes[mount['name']]}:{mount['mountPath']}:{mode}")
    return [*options, container["image"], *(expanded(text, variables) for text in container.get("args", ()))]


def claim_directory(api: ControlPlane, claim: str) -> Path:
    """Return the directory of the volume that is bound to a claim."""
    volume = api.get(f"{CORE}/persistentvolumeclaims/{claim}")["spec"]["volumeName"]
    return Path(api.get(f"/api/v1/persistentvolumes/{volume}")["spec"]["hostPath"]["path"])


def secret_data(api: ControlPlane, name: str) -> dict[str, str]:
    """Return the decoded values of a Secret."""
    data = api.get(f"{CORE}/secrets/{name}")["data"]
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


def _variables(api: ControlPlane, pod: Object) -> dict[str, str]:
    [container] = pod["spec"]["containers"]
    variables: dict[str, str] = {}
    for source in container.get("envFrom", ()):
        variables |= api.get(f"{CORE}/configmaps/{source['configMapRef']['name']}")["data"]
    for variable in container["env"]:
        if field := variable.get("valueFrom", {}).get("resourceFieldRef"):
            requested = container["resources"].get("requests", {}).get(field["resource"].split(".")[1], "0")
            variables[variable["name"]] = str(math.ceil(_quantity(requested) / _quantity(field["divisor"])))
        elif "valueFrom" in variable:
            section, field = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
            variables[variable["name"]] = pod[section][field]
        else:
            variables[variable["name"]] = expanded(variable["value"], variables)
    return variables


def _quantity(text: str) -> float:
    number = text.rstrip("mMGi")
    return int(number) * {"": 1, "m": 0.001, "Mi": 1 << 20, "Gi": 1 << 30}[text.removeprefix(number)]


def expanded(text: str, variables: dict[str, str]) -> str:
    """Expand `$(NAME)` and `$$` in a variable or an argument, as a kubelet does."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda at: variables.get(at[1], at[0]) if at[1] else "$", text)


def _volume(api: ControlPlane, volume: Object, directory: Path, group: int) -> Path:
    """Prepare a volume as `fsGroup` does: it belongs to root, and the pod has access by its group."""
    if "persistentVolumeClaim" in volume:
        path = claim_directory(api, volume["persistentVolumeClaim"]["claimName"])
    else:
        path = directory / volume["name"]
        path.mkdir(exist_ok=True)
    os.chown(path, 0, group)
    path.chmod(0o2775)
    if source := volume.get("secret"):
        files = secret_data(api, source["secretName"])
    elif source := volume.get("configMap"):
        files = api.get(f"{CORE}/configmaps/{source['name']}")["data"]
    else:
        return path
    for name, text in files.items():
        (path / name).write_text(text)
        (path / name).chmod(source["defaultMode"])
    return path
