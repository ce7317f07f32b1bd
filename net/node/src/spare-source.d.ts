/** spare-thread.ts with all its imports, as one script. build.mjs writes this module. */
declare const SOURCE: string;
export default SOURCE;
