package shim;

import java.io.File;
import java.net.*;

/** Loads its own copies of ZooKeeper's classes, and of those in shim.swap, which use them. All others are shared. */
final class FreshClasses extends URLClassLoader {
    FreshClasses() throws MalformedURLException {
        super(new URL[0], FreshClasses.class.getClassLoader());
        for (String entry : System.getProperty("java.class.path").split(File.pathSeparator)) addURL(new File(entry).toURI().toURL());
    }

    @Override
    protected synchronized Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
        if (!name.matches("(org\\.apache\\.(zookeeper|jute)|shim\\.swap)\\..*")) return super.loadClass(name, resolve);
        Class<?> loaded = findLoadedClass(name);
        return loaded == null ? findClass(name) : loaded;
    }
}
