# Makes a Python environment with grpcio-tools (which includes grpcio) and grpcio-reflection on first use. Scripts source this file
# with bash. Its status says whether the environment exists.
#   VENV   the directory of the environment (default: ombak-transcripts in the temporary folder); Python is $VENV/bin/python

VENV=${VENV:-${TMPDIR:-/tmp}/ombak-transcripts}
mkdir -p "$VENV"
(
    flock 9 || exit
    "$VENV/bin/python" -c 'import grpc, grpc_tools, grpc_reflection' 2>/dev/null ||
        { python3 -m venv "$VENV" && "$VENV/bin/python" -m pip install -q --disable-pip-version-check grpcio-tools grpcio-reflection; }
) 9>"$VENV/lock"
