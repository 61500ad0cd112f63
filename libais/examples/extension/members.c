/* A Python extension module that links libais. See docs/reference/api-cases.md. */
#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <saClm.h>

/* Each call has its own handle, so it also works after a fork or a restart of the daemon. */
static SaAisErrorT read_node(SaClmNodeIdT nodeid, SaClmClusterNodeT *node)
{
    SaVersionT version = {'B', 1, 1};
    SaClmHandleT handle;
    SaAisErrorT result = saClmInitialize(&handle, NULL, &version);

    if (result != SA_AIS_OK)
        return result;
    result = saClmClusterNodeGet(handle, nodeid, 10 * SA_TIME_ONE_SECOND, node);
    saClmFinalize(handle);
    return result;
}

/* Raise the exception that the Python library has for this result. */
static PyObject *raise_error(SaAisErrorT result, const char *what)
{
    PyObject *errors = PyImport_ImportModule("libais.errors");
    PyObject *error = errors ? PyObject_CallMethod(errors, "from_code", "is", (int)result, what) : NULL;

    if (error)
        PyErr_SetObject((PyObject *)Py_TYPE(error), error);
    Py_XDECREF(error);
    Py_XDECREF(errors);
    return NULL;
}

static PyObject *name_of(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    unsigned int nodeid;
    SaClmClusterNodeT node;
    SaAisErrorT result;

    if (!PyArg_ParseTuple(arguments, "I", &nodeid))
        return NULL;
    Py_BEGIN_ALLOW_THREADS /* other threads run while this one waits for the daemon */
    result = read_node(nodeid, &node);
    Py_END_ALLOW_THREADS
    if (result != SA_AIS_OK)
        return raise_error(result, "name_of");
    return PyUnicode_FromStringAndSize((const char *)node.nodeName.value, node.nodeName.length);
}

static PyMethodDef methods[] = {
    {"name_of", name_of, METH_VARARGS, "Return the name of the member with this node id."},
    {NULL, NULL, 0, NULL},
};

static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "members", .m_methods = methods};

PyMODINIT_FUNC PyInit_members(void)
{
    return PyModuleDef_Init(&definition);
}
